use super::*;

fn licence(number: usize) -> LicenceId {
    LicenceId(number as u64)
}

fn sha1(number: usize) -> [u8; 20] {
    format!("{number:020}").into_bytes().try_into().unwrap()
}

fn keep(cache: &ScriptCache, owner: usize, number: usize, is_loaded: bool) {
    let source = Arc::from(&b"return 1"[..]);
    cache.keep(licence(owner), sha1(number), source, is_loaded);
}

fn has(cache: &ScriptCache, owner: usize, number: usize) -> bool {
    cache.get(licence(owner), sha1(number)).is_some()
}

#[test]
fn licences_share_no_scripts_and_a_long_script_is_not_kept() {
    let cache = ScriptCache::default();
    keep(&cache, 0, 0, true);
    assert!(has(&cache, 0, 0) && !has(&cache, 1, 0));
    for bytes in [SCRIPT_BYTES_MAX, SCRIPT_BYTES_MAX + 1] {
        cache.keep(licence(0), sha1(bytes), vec![b' '; bytes].into(), true);
        assert_eq!(has(&cache, 0, bytes), bytes == SCRIPT_BYTES_MAX);
    }
}

#[test]
fn generated_scripts_evict_neither_a_loaded_script_nor_one_in_use() {
    let cache = ScriptCache::default();
    for is_loaded in [false, true, false] {
        keep(&cache, 0, 0, is_loaded);
    }
    for number in 1..3 * SCRIPTS_PER_LICENCE_MAX {
        keep(&cache, 0, number, false);
        assert!(has(&cache, 0, 1));
    }
    assert!(has(&cache, 0, 0) && !has(&cache, 0, 2));
    assert_eq!(cache.0.lock().script_count, SCRIPTS_PER_LICENCE_MAX);
}

#[test]
fn loaded_scripts_leave_room_for_those_from_eval() {
    let cache = ScriptCache::default();
    let mut sent = 1_000..1_010;
    for number in 0..2 * SCRIPTS_PER_LICENCE_MAX {
        keep(&cache, 0, number, true);
    }
    for number in sent.clone() {
        keep(&cache, 0, number, false);
    }
    assert!(sent.all(|number| has(&cache, 0, number)));
    assert!(has(&cache, 0, 2 * SCRIPTS_PER_LICENCE_MAX - 1));
}

#[test]
fn in_a_full_cache_the_largest_licence_loses_a_script() {
    let cache = ScriptCache::default();
    keep(&cache, 0, 0, false);
    for owner in 1..=SCRIPTS_MAX / SCRIPTS_PER_LICENCE_MAX + 1 {
        for number in 0..SCRIPTS_PER_LICENCE_MAX {
            keep(&cache, owner, number, true);
        }
    }
    assert!(has(&cache, 0, 0));
    let state = cache.0.lock();
    let kept: usize = state.licences.values().map(BTreeMap::len).sum();
    assert_eq!((kept, state.script_count), (SCRIPTS_MAX, SCRIPTS_MAX));
}

#[test]
fn a_newcomer_keeps_its_script_among_many_small_licences() {
    let cache = ScriptCache::default();
    for owner in 0..SCRIPTS_MAX + 2 {
        keep(&cache, owner, 0, true);
        assert!(has(&cache, owner, 0));
    }
    assert_eq!(cache.0.lock().licences.len(), SCRIPTS_MAX);
}

#[tokio::test(start_paused = true)]
async fn a_script_is_shared_again_only_after_a_pause() {
    let cache = ScriptCache::default();
    let begin = || cache.begin_sharing(licence(0), sha1(0));
    assert!(!begin());
    keep(&cache, 0, 0, true);
    assert!(begin());
    keep(&cache, 0, 0, true);
    assert!(!begin());
    tokio::time::advance(SHARE_AGAIN_AFTER).await;
    assert!(begin());
}
