//! Generates holder uuids.

use std::time::UNIX_EPOCH;

use uuid::Builder;

/// Generates a holder `uuid` for an acquire: a `UUIDv7` with 74 random bits and no counter. It must
/// be unguessable, because anyone who knows it can release the lock.
pub fn new_uuid() -> String {
    // A generator in the process would repeat itself in each fork, and in each clone of a snapshot.
    let mut random = [0; 10];
    getrandom::fill(&mut random).expect("the kernel provides random bits");
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let now_ms = u64::try_from(now_ms).unwrap_or_default();
    Builder::from_unix_timestamp_millis(now_ms, &random)
        .into_uuid()
        .to_string()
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
