//! Generates holder uuids.

use uuid::{NoContext, Timestamp, Uuid};

/// Generates a holder `uuid` for an acquire: a `UUIDv7` with 74 random bits and no counter. It must
/// be unguessable, because anyone who knows it can release the lock.
pub fn new_uuid() -> String {
    Uuid::new_v7(Timestamp::now(NoContext)).to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    #[test]
    fn uuids_of_one_millisecond_share_only_the_time() {
        let uuids: Vec<_> = (0..100).map(|_| super::new_uuid()).collect();
        // A counter would change only after these 80 bits.
        let starts: HashSet<_> = uuids.iter().map(|uuid| &uuid[..23]).collect();
        assert!(starts.len() > 95, "{uuids:?}");
    }
}
