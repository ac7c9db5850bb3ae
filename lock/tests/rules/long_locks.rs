//! The list of long locks that a restore prints.

use crate::support::log::Log;

#[test]
fn each_key_of_a_long_lock_is_listed_with_its_owner() {
    let mut log = Log::new();
    log.run("acquire a u keys=a,b lease=infinite owner=ann");
    let table = log.table.view();
    let owners = table
        .long_locks()
        .filter_map(|(_, grant)| grant.description.owner);
    assert_eq!(owners.count(), 2);
}
