//! Fragments of server log messages that the rows match on.

pub(crate) const STOPPED: &str = "the node has stopped";
/// Recovery removed an incomplete batch at the end of the log.
pub(crate) const TORN_BATCH_CUT: &str = "truncated a torn, unacknowledged write";
/// The checkpoint is unusable and is built again.
pub(crate) const CHECKPOINT_UNUSABLE: &str = "the checkpoint of the lock table cannot be used";
pub(crate) const SNAPSHOT_DAMAGED: &str = "moved a damaged snapshot aside";
pub(crate) const LOG_DAMAGED: &str = "the log is damaged";
pub(crate) const DISK_STALLED: &str = "the disk is stalled: a write";
/// A DNS look-up failed, or has no answer yet.
pub(crate) const DNS_FAILED: &str = "DNS look-up of";
/// A peer was found without DNS.
pub(crate) const DNS_BYPASSED: &str = "the peer is unreachable at its DNS addresses";
pub(crate) const NO_SPACE: &str = "No space left";
/// `EMFILE` by its number, because glibc and musl describe it in different words.
pub(crate) const TOO_MANY_FILES: &str = "(os error 24)";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn source(path: &Path) -> String {
        if path.is_dir() {
            let entries = fs::read_dir(path).expect("a directory").flatten();
            return entries.map(|entry| source(&entry.path())).collect();
        }
        fs::read_to_string(path).unwrap_or_default()
    }

    #[test]
    fn the_server_has_these_messages() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let source = [
            "src",
            "server/process/src",
            "server/src",
            "storage/src",
            "raft/src",
            "sdk/rust/src",
        ]
        .map(|dir| source(&root.join(dir)));
        for message in [
            STOPPED,
            TORN_BATCH_CUT,
            CHECKPOINT_UNUSABLE,
            SNAPSHOT_DAMAGED,
            LOG_DAMAGED,
            DISK_STALLED,
            DNS_FAILED,
            DNS_BYPASSED,
        ] {
            assert!(
                source.iter().any(|text| text.contains(message)),
                "the server no longer logs {message:?}: update this constant"
            );
        }
    }
}
