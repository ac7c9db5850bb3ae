//! The lists of long locks, for a restore and for the deletion of an API key.

use evermind_lock::command::KeyId;
use evermind_lock::view::{LockFilter, PageSize};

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

#[test]
fn a_page_of_long_locks_passes_over_the_other_locks() {
    let mut log = Log::new();
    for key in ["a", "b", "c"] {
        log.run(&format!("acquire {key} u lease=86400000"));
    }
    log.run("acquire long u lease=86400001");
    let table = log.table.view();
    let (resource, _) = table.long_locks().next().unwrap();
    let list = |except: &[KeyId]| {
        let filter = LockFilter {
            long_except: Some(except.iter().copied().collect()),
            ..LockFilter::default()
        };
        let page = table.locks(&resource.tenant, filter, None, PageSize::listing(1));
        assert_eq!(page.next_after, None);
        Vec::from_iter(page.locks.into_iter().map(|lock| lock.key))
    };
    assert_eq!(list(&[KeyId(2)]), std::slice::from_ref(&resource.key));
    assert_eq!(list(&[KeyId(1)]), []);
}
