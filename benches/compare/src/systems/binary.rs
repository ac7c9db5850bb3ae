//! Locates the server binary of each system.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use super::{Kind, etcd, postgres, redlock, zookeeper};

impl Kind {
    /// Returns the path of the server binary. Fails with a hint if it does not exist.
    pub(crate) fn program(
        self,
        evermind: &Path,
        etcd: Option<&Path>,
        consul: Option<&Path>,
    ) -> Result<PathBuf> {
        let debian =
            |package: &str| format!("install Debian's package {package}, and disable its service");
        let redis = std::env::var_os("REDIS_SERVER").unwrap_or_else(|| redlock::PROGRAM.into());
        let (program, hint) = match self.servers() {
            Self::Limit => return std::env::current_exe().context("locating this binary"),
            Self::Consul => (
                consul.context("Consul is not in Debian\nhint: --consul names its binary")?,
                "--consul names the binary of Consul".to_owned(),
            ),
            Self::Postgres => (postgres::PROGRAM.as_ref(), debian("postgresql-15")),
            Self::Etcd | Self::EtcdHttp => (
                etcd.unwrap_or(etcd::PROGRAM.as_ref()),
                format!("--etcd names the binary; or {}", debian("etcd-server")),
            ),
            Self::Zookeeper | Self::ZookeeperNosync => {
                (zookeeper::JAR.as_ref(), debian("zookeeper"))
            }
            Self::Redlock | Self::RedlockShared | Self::RedlockEverysec | Self::RedlockMemory => (
                redis.as_ref(),
                format!(
                    "REDIS_SERVER names the binary; or {}",
                    debian("redis-server")
                ),
            ),
            Self::Evermind | Self::EvermindRaw | Self::EvermindShared | Self::EvermindUnbatched => {
                (
                    evermind,
                    "--evermind names a release build; `cargo xtask bench --compare` builds it"
                        .to_owned(),
                )
            }
        };
        let found = program.is_file();
        ensure!(found, "{} does not exist\nhint: {hint}", program.display());
        std::path::absolute(program).with_context(|| format!("finding {}", program.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_is_not_there_has_a_hint() {
        let etcd = Some("/no/etcd".as_ref());
        let program = |kind: Kind| kind.program("/no/evermind".as_ref(), etcd, None);
        for (kind, flag) in [
            (Kind::EvermindRaw, "--evermind"),
            (Kind::Etcd, "--etcd"),
            (Kind::Consul, "--consul"),
        ] {
            let error = program(kind).unwrap_err().to_string();
            assert!(error.contains(&format!("\nhint: {flag} ")), "{error}");
        }
        assert!(program(Kind::Limit).is_ok());
    }
}
