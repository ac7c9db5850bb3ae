//! Random histories with power cuts, kills and faults, compared with a log in memory.
//!
//! A failure prints its seed. `LOG_SEED=n cargo test -p evermind-storage log::crash` replays
//! it.

use std::time::Duration;

use evermind_storage::testing::{Fault, SimDisk};
use tokio::time::timeout;

use super::model::{Crash, History};
use super::support::{Rng, append, entry, id, open, run};

fn seeds(count: u64) -> Vec<u64> {
    match std::env::var("LOG_SEED") {
        Ok(seed) => vec![seed.parse().unwrap()],
        Err(_) => (0..count).collect(),
    }
}

/// Runs a few rounds. Each ends with a crash at a disk call that the seed chooses.
async fn crashes(seed: u64, lies: bool) -> Result<History, String> {
    let mut rng = Rng(seed);
    let mut history = History::new(rng.next());
    if lies {
        history.disk.lie_about_syncs();
    }
    for _ in 0..4 {
        let crash = if rng.once_in(3) {
            Crash::Kill
        } else {
            Crash::PowerCut
        };
        if !rng.once_in(4) {
            let call = history.disk.calls() + rng.below(150);
            history.disk.fail_at(call, Fault::PowerOff);
        }
        history.round(10 + rng.below(60), crash).await?;
    }
    history.round(0, Crash::Kill).await?;
    Ok(history)
}

#[test]
fn acknowledged_data_survives_power_cuts_and_kills() {
    let mut acknowledged = 0;
    for seed in seeds(300) {
        match run(crashes(seed, false)) {
            Ok(history) => acknowledged += history.acknowledged,
            Err(error) => panic!("seed {seed}: {error}; again with LOG_SEED={seed}"),
        }
    }
    println!("{acknowledged} appends acknowledged");
    assert!(acknowledged > 0);
}

/// The negative control: the same test detects a disk that loses acknowledged data.
#[test]
fn a_disk_that_ignores_syncs_is_detected() {
    let all = seeds(40);
    let found = all
        .iter()
        .filter(|seed| run(crashes(**seed, true)).is_err());
    let found = found.count();
    println!("detected in {found} of {} histories", all.len());
    assert!(
        found * 2 > all.len(),
        "detected in {found} of {}",
        all.len()
    );
}

/// Runs one history with one fault. Everything before the fault is the same for each `call`.
async fn faulty(call: u64, fault: Fault, crash: Crash) -> Result<History, String> {
    let mut history = History::new(11);
    history.round(20, Crash::Kill).await?;
    // The fault comes in the second round, so that recovery is tested too.
    history.disk.fail_at(history.disk.calls() + call, fault);
    let disk = history.disk.clone();
    // Time advances only while the history waits for a write, which only a full disk can cause.
    let operator = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(10)).await;
        disk.make_room();
    });
    history.round(50, crash).await?;
    operator.abort();
    history.round(10, Crash::PowerCut).await?;
    history.round(0, Crash::Kill).await?;
    Ok(history)
}

fn every_call_fails(fault: Fault) {
    let calls = run(async {
        let mut history = History::new(11);
        history.round(20, Crash::Kill).await.unwrap();
        let before = history.disk.calls();
        history.round(50, Crash::Kill).await.unwrap();
        history.disk.calls() - before
    });
    let mut hit = 0;
    for call in 0..calls {
        for crash in [Crash::Kill, Crash::PowerCut] {
            match run(faulty(call, fault, crash)) {
                Ok(history) => hit += history.disk.faults_hit(),
                Err(error) => panic!("{fault:?} at call {call}, then {crash:?}: {error}"),
            }
        }
    }
    println!("{fault:?}: {hit} faults with an effect over {calls} calls");
    assert!(calls > 100 && hit > 40, "{hit} hits over {calls} calls");
}

#[test]
fn an_io_error_at_any_call_loses_nothing_and_stops_the_log() {
    every_call_fails(Fault::Io);
}

#[test]
fn a_full_disk_at_any_call_loses_nothing() {
    every_call_fails(Fault::Full);
}

#[test]
fn a_short_write_or_read_at_any_call_loses_nothing() {
    every_call_fails(Fault::Short);
}

#[test]
fn a_power_cut_at_any_call_loses_nothing() {
    every_call_fails(Fault::PowerOff);
}

#[test]
fn writes_wait_on_a_full_disk_and_continue_when_it_has_room() {
    // The calls span several segments, so that the disk fills at each step of a rollover.
    for call in 0..60 {
        run(async {
            let disk = SimDisk::default();
            let mut log = open(&disk).unwrap();
            disk.fail_at(disk.calls() + call, Fault::Full);
            for index in 0..20 {
                let mut ack = append(&mut log, vec![entry(1, index, 1100)]).await.unwrap();
                if let Ok(written) = timeout(Duration::from_mins(1), &mut ack).await {
                    written.unwrap().unwrap();
                } else {
                    assert!(log.pending_write().is_some(), "call {call}");
                    disk.make_room();
                    ack.await.unwrap().unwrap();
                }
            }
            let log = open(&disk.power_cut(call)).unwrap();
            assert_eq!(log.recovered().last, Some(id(1, 19)), "call {call}");
        });
    }
}
