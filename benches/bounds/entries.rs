//! The most expensive log entries of each action, and their measurement.

use std::hint::black_box;
use std::process::Command;
use std::time::Duration;

use evermind_lock::command::Action;
use evermind_lock::outcome::{Limit, Outcome, Refusal};
use rustix::time::{ClockId, clock_gettime};

use crate::world::{MEASURED_MS, World};
use crate::{admin, expiry, freezes, locks, pools, trust_rules, values};

const TIME_MAX: Duration = Duration::from_millis(50);
/// Other processes can slow a run down through the caches, so a slow case gets further runs.
const RUNS_MAX: usize = 3;
/// More than the caches of a CPU core hold.
const CACHE_BYTES: usize = 64 << 20;

pub(crate) struct Case {
    pub(crate) name: &'static str,
    /// Builds the state, and returns the action to measure.
    prepare: fn(&mut World) -> Action,
    is_its_action: fn(&Action) -> bool,
}

/// Lists the cases of each action. Fails to compile if an action has none.
macro_rules! cases {
    ($($action:pat => $($module:ident::$case:ident),+;)*) => {
        pub(crate) const CASES: &[Case] = &[$($(Case {
            name: stringify!($case),
            prepare: $module::$case,
            is_its_action: |action| matches!(action, $action),
        },)+)*];

        #[allow(clippy::unnested_or_patterns, reason = "each line has its own alternatives")]
        const _: fn(&Action) = |action| match action {
            $($action)|* => {}
        };
    };
}

cases! {
    Action::Acquire(_) => locks::acquire_starts_32_grants, locks::acquire_ends_64_own_waits,
        locks::acquire_copies_64_semaphores, locks::acquire_meets_2048_expired_holders,
        locks::acquire_as_api_keys_expire, locks::acquire_in_full_cluster,
        locks::own_waits_as_api_keys_expire, locks::own_waits_in_full_cluster,
        pools::pool_meets_64_expired_members, pools::pool_as_api_keys_expire,
        freezes::pool_meets_all_prefixes;
    Action::Resume(_) => locks::resume_starts_32_grants;
    Action::Extend(_) => locks::extend_settles_8192_waits;
    Action::Release(_) => locks::release_hands_over_64_keys, locks::release_wakes_readers,
        pools::pool_hands_over_member;
    Action::Conditional(_) => values::create_128_grants, values::create_replaces_128_grants,
        values::create_meets_128_expired_values, values::create_starts_32_grants,
        values::update_128_crowded_keys, values::release_hands_over_128_values,
        values::receipts_in_full_table;
    Action::Abandon(_) => locks::abandon_hands_over_64_keys;
    Action::Reattach(_) => locks::reattach_to_64_queues;
    Action::DetachNode { .. } => locks::detach_heavy_waits;
    Action::ForceRelease(_) | Action::ForceReleaseBy(..) => locks::force_64_keys_with_all_records;
    Action::EvictWaiter(_) => locks::evict_heavy_wait;
    Action::SetLimit(_) => locks::limit_ends_10000_waits, locks::limit_as_api_keys_expire,
        locks::limit_as_node_fails;
    Action::Session(_) => locks::close_hands_over_64_keys;
    Action::CloseSession(_) | Action::CloseSessionBy(..) => locks::force_close_hands_over_64_keys;
    Action::KeepSessions(_) => locks::keep_1000_sessions;
    Action::Expire => expiry::expire_leases, expiry::expire_waits_of_4000_clients,
        expiry::expire_waits_in_1000_queues,
        expiry::expire_in_1000_semaphores, expiry::expire_grants_in_full_semaphores,
        expiry::expire_for_16000_tenants, expiry::expire_all_api_keys,
        expiry::expire_all_licences,
        expiry::expire_clients_in_full_cluster, expiry::expire_waits_in_full_cluster,
        expiry::expire_waits_as_api_keys_expire, pools::pool_members_expire,
        freezes::freeze_expires_over_10000_queues, freezes::sweep_passes_frozen_queues,
        freezes::sweep_passes_frozen_waits, freezes::expire_all_freezes;
    Action::AddFreeze(_) => freezes::freeze_suspends_heavy_waits;
    Action::RemoveFreeze(_) => freezes::unfreeze_10000_queues, freezes::unfreeze_heavy_waits;
    Action::ChangeFreeze(_) => freezes::change_freeze_of_10000_queues;
    Action::AdmitWaiter(_) => freezes::admit_heavy_wait;
    Action::CreateLicence(_) => admin::create_licence;
    Action::UpdateLicence(_) => admin::renew_licence;
    Action::RevokeLicence(_) => admin::revoke_licence;
    Action::AddApiKey { .. } => admin::add_api_key;
    Action::CreateApiKey { .. } => admin::create_api_key;
    Action::IssueApiKey { .. } => admin::issue_api_key;
    Action::CreateTrustRule(_) => trust_rules::replace_trust_rule;
    Action::DeleteApiKey { .. } => admin::delete_api_key;
    Action::DeleteApiKeyById { .. } => admin::delete_api_key_by_id;
    Action::BeginAudit(_) => admin::begin_audit;
    Action::EndAudit { .. } => admin::end_audit;
    Action::RewindDate(_) => admin::rewind_date;
    Action::LogOut(..) => admin::log_out;
    Action::EndHoldOff => admin::end_hold_off;
    Action::Initialize(_) => admin::initialize_cluster;
    Action::AdmitName { .. } => admin::withdraw_name;
    Action::JoinMember(_) => admin::join_member;
    Action::NameMember { .. } => admin::name_member;
    Action::RecordMember(_) => admin::record_member;
    Action::ChangeMember(_) => admin::change_member;
    Action::RemoveMember(_) => admin::remove_member;
    Action::RaiseClusterVersion(_) => admin::raise_cluster_version;
}

impl Case {
    /// Returns `true` if the set-up takes gigabytes and much of a minute.
    pub(crate) fn is_large(&self) -> bool {
        self.name.ends_with("in_full_cluster")
    }

    /// Builds the state, and lets `measure` apply the entry while a snapshot is in progress.
    /// Returns the result of `measure`, and the entry's numbers of responses and lock events.
    fn run<T>(&self, measure: impl FnOnce(&mut dyn FnMut()) -> T) -> (T, usize, usize) {
        let mut w = World::new();
        let action = (self.prepare)(&mut w);
        assert!((self.is_its_action)(&action), "{}", self.name);
        if action != Action::Expire {
            w.backlog();
        }
        for fill in std::mem::take(&mut w.fills) {
            fill(&mut w);
        }
        for action in std::mem::take(&mut w.last) {
            w.must(action);
        }
        w.now_ms = MEASURED_MS + w.delay_ms;
        let mut entry = Some(w.entry(action));
        w.table.take_changes();
        let _snapshot = w.table.view();
        let (mut events, mut outcome) = (Vec::new(), Outcome::Stale);
        let measured = measure(&mut || {
            let (at, command) = entry.take().unwrap();
            outcome = w.table.apply(at, command, &mut events).outcome;
        });
        // These refusals come after the work.
        match outcome {
            Outcome::Refused(
                Refusal::LimitReached(Limit::Cleanup | Limit::Waiters | Limit::ClaimBytes)
                | Refusal::KindMismatch,
            ) => {}
            Outcome::Refused(_) | Outcome::Stale => panic!("{}: {outcome:?}", self.name),
            _ => {}
        }
        (measured, events.len(), w.table.take_lock_events().count())
    }

    /// Prints the CPU time of the entry, with cold caches. Returns `true` if it is within bounds.
    pub(crate) fn time(&self) -> bool {
        let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
        let measure = |apply: &mut dyn FnMut()| {
            let _evicts_caches = black_box(vec![1_u8; CACHE_BYTES]);
            let start = now();
            apply();
            now().saturating_sub(start)
        };
        let mut best = self.run(measure);
        for _ in 1..RUNS_MAX {
            if best.0 > TIME_MAX {
                best = best.min(self.run(measure));
            }
        }
        let (time, responses, events) = best;
        let (name, ms) = (self.name, time.as_secs_f64() * 1e3);
        let verdict = if time > TIME_MAX { "  TOO SLOW" } else { "" };
        println!("{name:<36} {ms:>8.1} {responses:>10} {events:>12}{verdict}");
        time <= TIME_MAX
    }

    /// Applies the entry under callgrind, which instruments nothing during the set-up.
    pub(crate) fn count(&self) {
        self.run(|apply| {
            let pid = format!("--pid={}", std::process::id());
            let mut vgdb = Command::new("vgdb");
            vgdb.args([&pid, "--max-invoke-ms=0", "instrumentation", "on"]);
            let mut vgdb = vgdb.spawn().expect("vgdb is part of valgrind");
            // Valgrind reads the command only while this process runs.
            while vgdb.try_wait().unwrap().is_none() {}
            counted_by_callgrind(apply);
        });
    }
}

/// `xtask/src/counts.rs` passes this name to callgrind, which counts from the call to the return.
#[inline(never)]
fn counted_by_callgrind(work: &mut dyn FnMut()) {
    work();
    black_box(());
}
