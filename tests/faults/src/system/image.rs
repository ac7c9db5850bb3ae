//! Disks that can lose power: an ext4 file system per node, on a loop device.
//!
//! The power cut is ext4's forced shutdown (`EXT4_IOC_SHUTDOWN` without a journal flush): nothing
//! reaches the device afterwards, and the unmount discards everything that was not synced.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use evermind_harness::until;

use crate::system::cleanup;
use crate::system::tool;

/// `ioctl(EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH)` from linux/fs/ext4:
/// `_IOR('X', 125, u32)` and 2. Perl is part of every Debian, and this crate forbids unsafe code.
const SHUT_DOWN: &str = "open(my $d, '<', $ARGV[0]) or die \"$!\"; my $flags = pack('L', 2); \
                         ioctl($d, 0x8004587d, $flags) or die \"$!\";";
/// Marker files, one synced and one not: a power cut must remove only the second.
const SYNCED: &str = "synced";
const UNSYNCED: &str = "unsynced";

const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// One file system per node, mounted at `node-<id>` in the directory of the run.
#[derive(Debug)]
pub(crate) struct Images {
    dir: PathBuf,
    mounted: Mutex<Vec<u64>>,
}

impl Images {
    pub(crate) fn create(dir: &Path, mib: u64, nodes: u64) -> Self {
        let images = Self {
            dir: dir.to_owned(),
            mounted: Mutex::default(),
        };
        for id in 1..=nodes {
            let image = text(&images.image(id));
            let file = fs::File::create(&image).expect("an image file");
            file.set_len(mib << 20).expect("disk space for an image");
            tool::run("mkfs.ext4", &["-q", "-F", "-m", "0", &image]);
            fs::create_dir_all(images.mount_point(id)).expect("a mount point");
            images.mount(id);
            fs::write(images.mount_point(id).join(SYNCED), "synced").expect("a marker");
            images.sync(id);
        }
        images
    }

    fn image(&self, id: u64) -> PathBuf {
        self.dir.join(format!("disk-{id}.img"))
    }

    pub(crate) fn mount_point(&self, id: u64) -> PathBuf {
        self.dir.join(format!("node-{id}"))
    }

    fn mount(&self, id: u64) {
        let (image, point) = (text(&self.image(id)), text(&self.mount_point(id)));
        // No automatic write-back during a run: only synced data reaches the device.
        tool::run("mount", &["-o", "loop,commit=300,noatime", &image, &point]);
        cleanup::register("umount", &["-l", &point]);
        self.mounted.lock().expect("not poisoned").push(id);
    }

    fn unmount(&self, id: u64) -> Result<(), tool::Failure> {
        let point = text(&self.mount_point(id));
        tool::attempt("umount", &[&point])?;
        cleanup::unregister("umount", &["-l", &point]);
        self.mounted
            .lock()
            .expect("not poisoned")
            .retain(|mounted| *mounted != id);
        Ok(())
    }

    /// Cuts the power of a disk. Its node gets errors from now on and must be killed.
    pub(crate) fn cut(&self, id: u64) {
        let point = self.mount_point(id);
        // Must not be synced: that would also write the node's unsynced data.
        fs::write(point.join(UNSYNCED), "").expect("a marker");
        tool::run("perl", &["-e", SHUT_DOWN, &text(&point)]);
    }

    /// Restores the power. Returns `true` if exactly the unsynced data is gone.
    pub(crate) fn restore(&self, id: u64) -> bool {
        let point = self.mount_point(id);
        let unmount = || self.unmount(id).ok();
        until("the disk can be unmounted", UNMOUNT_TIMEOUT, unmount);
        // A new mount namespace copies every mount. While a copy exists, the file system stays shut
        // down, and mounting its image again would return that same file system.
        let image = text(&self.image(id));
        until("no other process has the disk", UNMOUNT_TIMEOUT, || {
            let devices = tool::run("losetup", &["--associated", &image]);
            devices.is_empty().then_some(())
        });
        self.mount(id);
        point.join(SYNCED).exists() && !point.join(UNSYNCED).exists()
    }

    /// Makes every write to a disk hang until the result is dropped.
    pub(crate) fn freeze(&self, id: u64) -> Frozen {
        let point = text(&self.mount_point(id));
        cleanup::register("fsfreeze", &["--unfreeze", &point]);
        tool::run("fsfreeze", &["--freeze", &point]);
        Frozen(point)
    }

    /// Syncs everything, as the kernel does in time.
    pub(crate) fn sync(&self, id: u64) {
        tool::run("sync", &["-f", &text(&self.mount_point(id))]);
    }
}

/// The mount point of a frozen file system. Also thawed when a row panics: a process that waits for
/// it cannot be killed.
pub(crate) struct Frozen(String);

impl Drop for Frozen {
    fn drop(&mut self) {
        let _ = tool::attempt("fsfreeze", &["--unfreeze", &self.0]);
        cleanup::unregister("fsfreeze", &["--unfreeze", &self.0]);
    }
}

impl Drop for Images {
    fn drop(&mut self) {
        let mounted = self.mounted.lock().map(|ids| ids.clone());
        for id in mounted.unwrap_or_default() {
            let point = text(&self.mount_point(id));
            let _ = tool::attempt("umount", &["-l", &point]);
            cleanup::unregister("umount", &["-l", &point]);
        }
    }
}

pub(crate) fn text(path: &Path) -> String {
    path.to_str().expect("paths of a run are UTF-8").to_owned()
}
