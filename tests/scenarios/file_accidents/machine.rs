//! One node on a disk of its own, and the commands of its operator.

use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use evermind_harness::client::Client;
use evermind_harness::command::run;
use evermind_harness::http::Request;
use evermind_harness::machine_faults::{MachineFault, MachineFaults};
use evermind_harness::process::NodeProcess;
use evermind_harness::{TestCluster, restore};
use nix::sys::statvfs::statvfs;

use super::cell::Disk;
use super::template::Template;

pub(super) const TIMEOUT: Duration = Duration::from_mins(1);
const DISK_BYTES: u64 = 2 << 30;

pub(super) struct Machine {
    pub(super) node: NodeProcess,
    pub(super) client: Client,
    /// The condition of the disk.
    pub(super) disk: Disk,
    mount_point: PathBuf,
    faults: MachineFaults,
    /// Has the ports and the credentials. None of its own nodes runs.
    cluster: TestCluster,
}

impl Machine {
    /// Returns a machine with a copy of the template, whose node is stopped.
    pub(super) fn new(template: &Template) -> Self {
        let cluster = TestCluster::prepare();
        let mount_point = cluster.dir().join("disk");
        fs::create_dir(&mount_point).unwrap();
        let size = format!("size={DISK_BYTES}");
        tool("mount", ["-t", "tmpfs", "-o", &size, "tmpfs"], &mount_point);
        let mut node = restore::node(&cluster, 1, &mount_point.join("data"), 0);
        node.arguments.extend(["--name".into(), "n1".into()]);
        tool(
            "cp",
            [OsStr::new("-a"), template.data_dir().as_os_str()],
            &node.data_dir,
        );
        Self {
            client: Client {
                address: node.http,
                api_key: template.api_key().to_owned(),
            },
            node,
            disk: Disk::Normal,
            faults: MachineFaults::new(&template.fault_library, &mount_point),
            mount_point,
            cluster,
        }
    }

    /// Changes the condition of the disk. A full one has no room beyond what is in use now, and one
    /// with few descriptors allows `opens` more files to be opened.
    pub(super) fn set_disk(&mut self, disk: Disk, opens: u64) {
        self.disk = disk;
        let used_bytes = || {
            let found = statvfs(&self.mount_point).unwrap();
            (found.blocks() - found.blocks_free()) * found.fragment_size()
        };
        self.faults.set(match disk {
            Disk::Normal | Disk::Full => MachineFault::None,
            Disk::OverQuota => MachineFault::Quota(used_bytes()),
            Disk::ReadOnly => MachineFault::ReadOnly,
            Disk::FewDescriptors => MachineFault::FewDescriptors(opens),
        });
        // The kernel refuses a size that the node has outgrown meanwhile. 0 would mean no limit.
        evermind_harness::until("the disk has its new size", TIMEOUT, || {
            let bytes = if disk == Disk::Full {
                used_bytes().max(1)
            } else {
                DISK_BYTES
            };
            let mut mount = Command::new("mount");
            mount
                .args(["-o", &format!("remount,size={bytes}")])
                .arg(&self.mount_point);
            mount.output().unwrap().status.success().then_some(())
        });
    }

    /// Starts the node with an empty log file.
    pub(super) fn start(&self) {
        self.node.kill();
        fs::write(&self.node.log, "").unwrap();
        self.node.start_as(self.faults.evermind());
    }

    pub(super) fn is_ready(&self) -> bool {
        let ready = self.client.try_send(&Request::get("/readyz"));
        ready.is_ok_and(|answer| answer.status == 200)
    }

    /// Returns a path on another disk.
    pub(super) fn elsewhere(&self, name: &str) -> PathBuf {
        self.cluster.dir().join(name)
    }

    /// Runs a command of the operator. Fails with its error.
    pub(super) fn operate(&self, words: &str) -> Result<(), String> {
        let mut command = restore::command(words);
        command.env("EVERMIND_BASE_URL", format!("http://{}", self.node.http));
        command.env("EVERMIND_ADMIN_TOKEN", &self.cluster.admin_token);
        let ended = run(command, TIMEOUT);
        let failed = || {
            format!(
                "the hint does not work: {words}: {}",
                ended.stderr.replace('\n', " ")
            )
        };
        ended.status.success().then_some(()).ok_or_else(failed)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.node.kill();
        tool("umount", ["--lazy"], &self.mount_point);
    }
}

fn tool(name: &str, arguments: impl IntoIterator<Item: AsRef<OsStr>>, path: &std::path::Path) {
    let status = Command::new(name).args(arguments).arg(path).status();
    assert!(
        status.unwrap().success(),
        "{name} failed; this test needs root"
    );
}
