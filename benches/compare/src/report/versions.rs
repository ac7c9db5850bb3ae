//! The versions of the measured systems and of the machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::groups::Group;
use crate::systems::Kind;

/// Returns the version of each system and a description of the machine.
pub(crate) fn of(groups: &[Group]) -> Result<BTreeMap<&'static str, String>> {
    let mut versions = BTreeMap::new();
    for group in groups {
        match group.servers {
            Kind::Evermind | Kind::EvermindRaw | Kind::EvermindShared | Kind::EvermindUnbatched => {
                versions.insert("Evermind", first_line(&group.program, &["--version"])?);
            }
            Kind::Limit => {}
            Kind::Consul => {
                versions.insert("Consul", first_line(&group.program, &["version"])?);
            }
            Kind::Postgres => {
                versions.insert("PostgreSQL", first_line(&group.program, &["--version"])?);
            }
            Kind::Etcd | Kind::EtcdHttp => {
                versions.insert("etcd", first_line(&group.program, &["--version"])?);
            }
            Kind::Zookeeper | Kind::ZookeeperNosync => {
                versions.insert("ZooKeeper", package("zookeeper")?);
                versions.insert(
                    "Java",
                    first_line("/usr/bin/java".as_ref(), &["--version"])?,
                );
            }
            Kind::Redlock | Kind::RedlockShared | Kind::RedlockEverysec | Kind::RedlockMemory => {
                versions.insert("Redis", first_line(&group.program, &["--version"])?);
            }
        }
    }
    versions.insert("Linux", read("/proc/sys/kernel/osrelease")?);
    let cores = std::thread::available_parallelism().context("counting the CPU cores")?;
    versions.insert("CPU cores", cores.to_string());
    Ok(versions)
}

/// Returns the version of a Debian package.
fn package(name: &str) -> Result<String> {
    let query = ["--show", "--showformat", "${Version}\n", name];
    first_line("dpkg-query".as_ref(), &query)
}

fn first_line(program: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("starting {}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().next().map(str::to_owned);
    line.with_context(|| format!("{} printed nothing", program.display()))
}

fn read(path: &str) -> Result<String> {
    let text = fs::read_to_string(path).with_context(|| format!("reading {path}"))?;
    Ok(text.trim().to_owned())
}
