//! The time of a simulated machine: pauses, fast and slow clocks, and kills.
//!
//! A timer that is due at the end of a tick fires at the beginning of the next one, so the tests
//! check one tick later.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use evermind_raft::node::Clocks as _;
use evermind_sim::clock::HostClock;
use evermind_sim::host::{Host, Pause};
use evermind_sim::rng::Rng;
use tokio::time::{Instant, sleep};

use crate::rerun_hint::RerunHint;

/// The names of the timers that fired, and the time that each measured, in ms.
type Notes = Arc<Mutex<Vec<(&'static str, u128)>>>;

struct Machine {
    host: Host,
    notes: Notes,
    _rerun_hint: RerunHint,
}

impl Machine {
    /// A machine with an idle process.
    fn new() -> Self {
        let mut host = Host::new(Rng::new(1), HostClock::default());
        host.start(pending());
        Self {
            host,
            notes: Notes::default(),
            _rerun_hint: RerunHint,
        }
    }

    /// Starts a timer. When it fires, it notes the time that it measured.
    fn timer(&self, name: &'static str, ms: u64) {
        let notes = Arc::clone(&self.notes);
        self.host.spawn(async move {
            let began = Instant::now();
            sleep(Duration::from_millis(ms)).await;
            let found_ms = began.elapsed().as_millis();
            notes.lock().unwrap().push((name, found_ms));
        });
    }

    fn pass_ms(&mut self, ms: u64) {
        for _ in 0..ms {
            self.host.tick(1_000);
        }
    }

    fn noted(&self) -> Vec<(&'static str, u128)> {
        std::mem::take(&mut self.notes.lock().unwrap())
    }

    /// The time that has passed by its own clock. Kills the process first: while it runs, only the
    /// process can read the clock.
    fn own_time(mut self) -> Duration {
        self.host.kill();
        self.host.clock().since_boot()
    }
}

#[test]
fn time_passes_only_by_ticks() {
    let mut machine = Machine::new();
    machine.timer("5 ms", 5);
    machine.pass_ms(5);
    assert_eq!(machine.noted(), []);
    machine.pass_ms(1);
    assert_eq!(machine.noted(), [("5 ms", 5)]);
    assert_eq!(machine.own_time(), Duration::from_millis(6));
}

#[test]
fn ticks_of_less_than_a_millisecond_add_up() {
    let mut machine = Machine::new();
    machine.timer("1 ms", 1);
    for _ in 0..19 {
        machine.host.tick(100);
    }
    assert_eq!(machine.noted(), []);
    machine.host.tick(100);
    assert_eq!(machine.noted(), [("1 ms", 1)]);
}

#[test]
fn the_timers_of_a_stopped_process_fire_when_it_is_resumed() {
    let mut machine = Machine::new();
    machine.timer("100 ms", 100);
    machine.timer("250 ms", 250);
    machine.timer("2 s", 2_000);
    machine.pass_ms(50);
    machine.host.pause(Pause::Process);
    assert!(machine.host.is_paused());
    machine.pass_ms(1_000);
    assert_eq!(machine.noted(), []);
    machine.host.resume();
    assert!(!machine.host.is_paused());
    machine.pass_ms(1);
    // Both fire at once, and measure the time of the pause too.
    let mut noted = machine.noted();
    noted.sort_unstable();
    assert_eq!(noted.len(), 2, "{noted:?}");
    for (name, found_ms) in noted {
        assert!((1_050..=1_051).contains(&found_ms), "{name}: {found_ms}");
    }
    machine.pass_ms(949);
    assert_eq!(machine.noted(), []);
    machine.pass_ms(1);
    assert_eq!(machine.noted(), [("2 s", 2_000)]);
    assert_eq!(machine.own_time(), Duration::from_millis(2_001));
}

#[test]
fn the_clock_of_a_suspended_machine_is_stopped() {
    let mut machine = Machine::new();
    machine.timer("100 ms", 100);
    machine.pass_ms(50);
    machine.host.pause(Pause::Machine);
    machine.pass_ms(60_000);
    assert_eq!(machine.noted(), []);
    machine.host.resume();
    machine.pass_ms(50);
    assert_eq!(machine.noted(), []);
    machine.pass_ms(1);
    assert_eq!(machine.noted(), [("100 ms", 100)]);
    assert_eq!(machine.own_time(), Duration::from_millis(101));
}

#[test]
fn the_rate_of_a_clock_is_exact_to_the_millisecond() {
    for (rate_ppm, own_ms) in [(100_000, 11_000), (-100_000, 9_000), (0, 10_000)] {
        let mut machine = Machine::new();
        machine.host.set_rate_ppm(rate_ppm);
        machine.pass_ms(10_000);
        assert_eq!(machine.own_time(), Duration::from_millis(own_ms));
    }
}

#[test]
fn the_timers_of_a_fast_machine_fire_early_in_real_time() {
    let mut machine = Machine::new();
    machine.host.set_rate_ppm(100_000);
    machine.timer("11 s", 11_000);
    machine.pass_ms(10_000);
    assert_eq!(machine.noted(), []);
    machine.pass_ms(1);
    assert_eq!(machine.noted(), [("11 s", 11_000)]);
}

#[test]
fn a_clock_keeps_its_gain_when_its_rate_is_reset() {
    let mut machine = Machine::new();
    machine.host.set_rate_ppm(100_000);
    machine.pass_ms(1_000);
    machine.host.set_rate_ppm(0);
    machine.pass_ms(1_000);
    assert_eq!(machine.own_time(), Duration::from_millis(2_100));
}

struct Dropped(Notes, &'static str);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.lock().unwrap().push((self.1, 0));
    }
}

#[test]
fn a_kill_drops_every_task_and_timer() {
    let mut machine = Machine::new();
    for name in ["a task", "another"] {
        let held = Dropped(Arc::clone(&machine.notes), name);
        machine.host.spawn(async move {
            // The task spawns another one.
            let of_its_own = Dropped(Arc::clone(&held.0), "a task's task");
            tokio::spawn(async move {
                let _held = of_its_own;
                pending::<()>().await;
            });
            let _held = held;
            pending::<()>().await;
        });
    }
    machine.timer("never", 10);
    machine.pass_ms(9);
    assert_eq!(machine.noted(), []);
    machine.host.kill();
    assert!(!machine.host.is_running());
    let mut noted = machine.noted();
    noted.sort_unstable();
    let dropped: Vec<&str> = noted.iter().map(|(name, _)| *name).collect();
    assert_eq!(
        dropped,
        ["a task", "a task's task", "a task's task", "another"]
    );
    machine.pass_ms(1_000);
    assert_eq!(machine.noted(), [], "the timer was part of it");
}

#[test]
fn a_process_that_was_killed_while_paused_can_be_replaced() {
    let mut machine = Machine::new();
    machine.host.pause(Pause::Process);
    machine.pass_ms(5_000);
    machine.host.kill();
    assert!(!machine.host.is_paused());
    machine.pass_ms(1);
    machine.host.start(pending());
    machine.timer("10 ms", 10);
    machine.pass_ms(11);
    assert_eq!(machine.noted(), [("10 ms", 10)]);
    assert_eq!(machine.own_time(), Duration::from_millis(5_012));
}

#[test]
#[should_panic(expected = "one process on one machine")]
fn a_machine_has_one_process() {
    let mut host = Host::new(Rng::new(1), HostClock::default());
    host.start(pending());
    host.start(pending());
}
