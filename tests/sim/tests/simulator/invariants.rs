//! Each invariant accepts a healthy cluster, and reports a violation.

use evermind_raft::api::{ClusterStatus, Role};
use evermind_sim::invariants::{self, ClusterView};

fn node(id: u64, leads: bool, term: u64, applied_index: u64) -> (u64, u64, ClusterStatus) {
    let status = ClusterStatus {
        pending: Vec::new(),
        voter_sets: Vec::new(),
        id,
        role: if leads { Role::Leader } else { Role::Follower },
        leader: leads.then_some(id),
        term,
        members: Vec::new(),
        applied_index,
        global_prefix: String::new(),
        cluster_version: 1,
        joint: false,
        election_timeout: std::time::Duration::from_secs(1),
        hold_off: std::time::Duration::ZERO,
        date_ms: 0,
        ancestors: Vec::new(),
        disk_stalled: false,
    };
    (id, 1, status)
}

fn view(seconds: u64, nodes: Vec<(u64, u64, ClusterStatus)>) -> ClusterView {
    ClusterView {
        now_us: seconds * 1_000_000,
        nodes,
        healed_us: None,
    }
}

/// Marks a view as taken `seconds` after the last fault.
fn healed(seconds: u64, mut view: ClusterView) -> ClusterView {
    view.healed_us = Some(seconds * 1_000_000);
    view
}

fn broken_by(views: &[ClusterView]) -> Option<&'static str> {
    let mut all = invariants::all();
    let mut broken = None;
    for view in views {
        for invariant in &mut all {
            if broken.is_none() && invariant.check(view).is_err() {
                broken = Some(invariant.name());
            }
        }
    }
    broken
}

#[test]
fn a_healthy_cluster_violates_no_invariant() {
    let views = [
        view(1, vec![node(1, true, 1, 5), node(2, false, 1, 4)]),
        view(2, vec![node(1, true, 1, 9), node(2, false, 2, 4)]),
        // An old leader that does not know the new one yet. Their terms differ.
        view(3, vec![node(1, true, 1, 9), node(2, true, 2, 9)]),
        healed(
            30,
            view(40, vec![node(1, false, 2, 9), node(2, true, 2, 9)]),
        ),
        healed(
            50,
            view(60, vec![node(1, false, 2, 12), node(2, true, 2, 12)]),
        ),
    ];
    assert_eq!(broken_by(&views), None);
}

#[test]
fn two_leaders_of_one_term_are_found_even_if_not_at_the_same_time() {
    let at_once = [view(1, vec![node(1, true, 2, 0), node(2, true, 2, 0)])];
    assert_eq!(broken_by(&at_once), Some("one leader a term"));
    let in_turn = [
        view(1, vec![node(1, true, 2, 0)]),
        view(2, vec![node(2, true, 3, 0)]),
        view(3, vec![node(3, true, 2, 0)]),
    ];
    assert_eq!(broken_by(&in_turn), Some("one leader a term"));
}

#[test]
fn the_applied_index_of_a_process_never_decreases() {
    let back = |process| {
        let mut later = node(1, false, 1, 8);
        later.1 = process;
        [view(1, vec![node(1, false, 1, 9)]), view(2, vec![later])]
    };
    assert_eq!(broken_by(&back(1)), Some("applied entries stay"));
    // Another process starts from its disk, which may be behind.
    assert_eq!(broken_by(&back(2)), None);
}

#[test]
fn after_the_faults_every_node_catches_up() {
    let lagging = |lags: u64| {
        let at = |seconds: u64, behind: u64| {
            let nodes = vec![node(1, true, 1, 100), node(2, false, 1, 100 - behind)];
            healed(seconds, view(30 + seconds, nodes))
        };
        [
            at(1, lags),
            at(10, lags),
            at(19, lags),
            at(21, lags),
            at(24, lags),
        ]
    };
    assert_eq!(broken_by(&lagging(1)), Some("applied entries stay"));
    assert_eq!(broken_by(&lagging(0)), None);
}

#[test]
fn the_number_of_terms_is_bounded() {
    let raced = [view(1, vec![node(1, false, 14, 0)])];
    assert_eq!(broken_by(&raced), Some("terms are bounded"));
    let busy = [view(1, vec![node(1, false, 13, 0)])];
    assert_eq!(broken_by(&busy), None);
}

#[test]
fn there_are_no_elections_long_after_the_faults() {
    let at = |seconds, term| healed(seconds, view(30 + seconds, vec![node(1, false, term, 0)]));
    assert_eq!(
        broken_by(&[at(1, 3), at(14, 5), at(16, 5), at(25, 5)]),
        None
    );
    assert_eq!(
        broken_by(&[at(16, 5), at(25, 6)]),
        Some("terms are bounded")
    );
}
