//! Tests of reading and comparing records.

use super::*;

#[test]
fn a_new_table_has_its_counters_and_nothing_else() {
    let records = read(&LockTable::new());
    assert_eq!(records.len(), 1);
    let TableRecord::Meta(meta) = &records[&RecordKey::Meta] else {
        panic!("{records:?}");
    };
    assert_eq!((meta.now_ms, meta.next_token, meta.next_key), (0, 1, 1));
}

#[test]
fn the_first_difference_is_described() {
    let one = read(&LockTable::new());
    assert_eq!(difference(&one, &one), None);
    let none = Records::new();
    let found = difference(&one, &none).expect("one record");
    assert!(found.contains("not missing"), "{found}");
}
