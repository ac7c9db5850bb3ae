//! A cluster sets a wrong date back, but not on the word of one machine.

use evermind_lock::command::Action;
use evermind_sim::node::NODES;
use evermind_sim::rng::Rng;
use evermind_sim::trace::Trace;
use evermind_sim::world::World;

use crate::rerun_hint::RerunHint;

#[test]
fn the_date_goes_back_once_a_majority_of_the_clocks_has() {
    let _rerun_hint = RerunHint;
    let mut world = World::new(&Rng::new(1), Trace::new(None));
    world.form_cluster(NODES[0]);
    while world.now_us() < world.bootstrapped_us || !world.is_whole() {
        assert!(world.now_us() < 30_000_000, "the cluster does not start");
        world.tick();
    }
    let leader = world.leader().unwrap();
    let follower = world.others(leader)[0];
    let start_ms = world.node(leader).unwrap().status().date_ms;
    // Sets the error of some clocks, and returns the error of the date 3 s later, both in minutes.
    let mut set = |ids: &[u64], minutes: i64| {
        for id in ids {
            world.places[id]
                .host
                .clock()
                .set_wall_off_ms(minutes * 60_000);
        }
        // Any entry carries the leader's date.
        drop(world.decide(Action::EndHoldOff));
        let until_us = world.now_us() + 3_000_000;
        while world.now_us() < until_us {
            world.tick();
        }
        let date_ms = world.node(follower).unwrap().status().date_ms;
        date_ms.abs_diff(start_ms) / 60_000
    };
    assert_eq!(set(&NODES, 30), 30);
    assert_eq!(set(&[leader], 0), 30);
    assert_eq!(set(&[follower], 0), 0);
    // Clocks that have lost the date are not believed, even if they agree.
    assert_eq!(set(&NODES, -20 * 365 * 24 * 60), 0);
}
