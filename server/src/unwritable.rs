//! Advice for a path that a node cannot write.

use std::io::{self, ErrorKind};

pub(crate) fn hint(error: &io::Error) -> &'static str {
    if error.kind() == ErrorKind::ReadOnlyFilesystem {
        // The packaged unit has ProtectSystem=strict.
        "under systemd, add the directory to ReadWritePaths= with `systemctl edit evermind`, and \
         restart the node; otherwise check how the directory is mounted"
    } else {
        "check that the directory exists, is writable by this user and has free space"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_allows_the_usual_backup_directory_and_the_hint_names_the_setting() {
        let unit = include_str!("../../deploy/evermind.service");
        assert!(unit.contains("\nReadWritePaths=-/var/backups/evermind\n"));
        assert!(hint(&nix::errno::Errno::EROFS.into()).contains("ReadWritePaths="));
    }
}
