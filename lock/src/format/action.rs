//! The cluster versions of actions.

use super::options::Options as _;
use crate::cluster_version::{CLUSTER_VERSION_5, CLUSTER_VERSION_6, ClusterVersion};
use crate::command::{Action, SessionStep};

impl Action {
    /// Returns the lowest cluster version whose log may contain this action.
    pub fn cluster_version(&self) -> ClusterVersion {
        match self {
            Self::Acquire(acquire) => acquire.claim.options.cluster_version(),
            Self::Resume(resume) => resume.acquire.claim.options.cluster_version(),
            Self::Extend(extend) => extend.cluster_version(),
            Self::Release(release) => release.cluster_version(),
            Self::Initialize(initial) => initial.cluster_version.max(CLUSTER_VERSION_5),
            Self::Session(command) => match command.step {
                SessionStep::Open { .. } | SessionStep::KeepAlive | SessionStep::Close => {
                    CLUSTER_VERSION_5
                }
                SessionStep::KeepSupervised | SessionStep::CloseSupervised(_) => CLUSTER_VERSION_6,
            },
            Self::ForceReleaseBy(..) | Self::CloseSessionBy(..) => CLUSTER_VERSION_6,
            Self::Abandon(_)
            | Self::Reattach(_)
            | Self::DetachNode { .. }
            | Self::Expire
            | Self::RecordMember(_)
            | Self::AddApiKey { .. }
            | Self::CreateLicence(_)
            | Self::RevokeLicence(_)
            | Self::CreateApiKey { .. }
            | Self::DeleteApiKey { .. }
            | Self::DeleteApiKeyById { .. }
            | Self::ChangeMember(_)
            | Self::RemoveMember(_)
            | Self::RaiseClusterVersion(_)
            | Self::UpdateLicence(_)
            | Self::BeginAudit(_)
            | Self::EndAudit { .. }
            | Self::ForceRelease(_)
            | Self::EvictWaiter(_)
            | Self::SetLimit(_)
            | Self::KeepSessions(_)
            | Self::CloseSession(_)
            | Self::EndHoldOff
            | Self::AdmitName { .. }
            | Self::JoinMember(_)
            | Self::NameMember { .. }
            | Self::RewindDate(_)
            | Self::LogOut(..)
            | Self::IssueApiKey { .. }
            | Self::Conditional(_)
            | Self::CreateTrustRule(_)
            | Self::AddFreeze(_)
            | Self::ChangeFreeze(_)
            | Self::AdmitWaiter(_)
            | Self::RemoveFreeze(_) => CLUSTER_VERSION_5,
        }
    }
}
