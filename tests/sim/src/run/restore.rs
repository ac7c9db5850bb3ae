//! One seed in which a cluster is lost, and a new cluster is restored from a backup.
//!
//! The backup is taken under load. The old cluster serves for some more seconds, and then loses all
//! its disks. The new cluster has the default hold-off and the default first fencing token. Two
//! nodes join it during the hold-off, and its leader loses its power. The same clients run
//! throughout, and [`check_restore`] judges what they saw.

use std::path::Path;
use std::sync::Arc;

use evermind_checker::history::{Moment, Reply};
use evermind_checker::rules::restore::{Restore, check_restore};
use evermind_lock::audit::{AuditEntry, AuditEvent};
use evermind_lock::command::{Action, ChangeMember};
use evermind_lock::member::Role;
use evermind_lock::names::AuditText;
use evermind_lock::outcome::{MemberRefusal, Outcome as Decided, Refusal};
use evermind_lock::table::Restoration;
use evermind_raft::node::Clocks as _;
use evermind_storage::restore::{self, NewCluster, OldState};
use evermind_storage::state_machine::BackupFile;
use evermind_storage::testing::InlineExecutor;

use super::Report;
use super::verdict::Outcome;
use crate::chaos::is_whole;
use crate::clients::directed::survivors::{self, Plan};
use crate::disk::{DATA_DIR, HostDisk};
use crate::node::NODES;
use crate::rng::Rng;
use crate::trace;
use crate::trace::Trace;
use crate::world::World;

const SECOND_US: u64 = 1_000_000;
/// Each step that waits for the cluster completes within this time.
const WITHIN_US: u64 = 15 * SECOND_US;

/// Runs a seed.
pub fn seed(seed: u64, trace: &Trace) -> Report {
    let rng = Rng::new(seed).named("restore");
    let mut world = World::new(&rng, trace.clone());
    for id in NODES {
        world.start(id);
    }
    for plan in plans(&rng) {
        world.add_client(move |clients| survivors::work(clients, plan));
    }
    let mut outcome = Outcome::default();
    match run(&mut world, &rng) {
        Ok(restore) => {
            let history = world.clients.recorder.with(std::mem::take);
            let is_granted = |reply| matches!(reply, &Reply::Granted { .. });
            let grants = history.records.iter().filter(|r| is_granted(&r.reply));
            outcome.grants = grants.count() as u64;
            outcome.verdict = check_restore(&history, &restore);
            let last_voter = "refused Member LastVoter".to_owned();
            outcome.verdict.reached.insert(last_voter, 1);
        }
        Err(why) => outcome.broken = Some(why),
    }
    Report::new(seed, &world, outcome)
}

/// Two clients keep a lock for the whole run. The others compete in pairs.
fn plans(rng: &Rng) -> Vec<Plan> {
    // The longest lease determines the hold-off if it exceeds 30 s.
    let longest_ms = rng.pick(&[12_000, 12_000, 40_000]);
    let plan = |number: u64| Plan {
        number,
        lock: if number < 2 { number } else { 1 + number / 2 },
        lease_ms: match number {
            0 => longest_ms,
            1 => 10_000,
            _ => rng.pick(&[2_000, 8_000, longest_ms - 1_000]),
        },
        has_session: number == 1 || number > 3 && rng.chance(300),
        work_ms_max: match number {
            0 | 1 => None,
            2 | 3 => Some(100),
            _ => Some(rng.pick(&[1_000, 4_000, 60_000])),
        },
    };
    (0..10).map(plan).collect()
}

fn run(world: &mut World, rng: &Rng) -> Result<Restore, String> {
    steps(world, rng.between(3 * SECOND_US, 6 * SECOND_US))?;
    let backup_began = now(world);
    let mut backup = world.add_client(survivors::back_up);
    steps(world, rng.between(2 * SECOND_US, 5 * SECOND_US))?;
    let backup = backup.try_recv().ok().flatten();
    let backup = backup.ok_or("no backup: the download failed")?.to_vec();
    for id in NODES {
        world.power_off(id);
    }
    steps(world, rng.between(SECOND_US / 5, 3 * SECOND_US))?;

    let hold_off_ms = restore(world, rng, backup).map_err(|why| format!("no restore: {why:#}"))?;
    let restore = Restore {
        backup_began,
        started: now(world),
        hold_off_ms,
    };
    world.start(NODES[0]);
    until(world, "the restored node leads", |w| w.leader().is_some())?;
    refuses_to_lose_its_voter(world)?;
    for id in &NODES[1..] {
        if !world.replace_disk(*id) {
            return Err("no node can create a join token".to_owned());
        }
        world.start(*id);
    }
    until(world, "the other nodes join", is_whole)?;
    let leader = world.leader().unwrap_or(NODES[0]);
    world.power_off(leader);
    steps(world, rng.between(0, 2 * SECOND_US))?;
    world.start(leader);

    let ends_us = restore.hold_off_ends().0 / 1_000;
    steps(world, ends_us.saturating_sub(world.now_us()))?;
    until(world, "a lock is granted", |w| w.has_granted_since(ends_us))?;
    steps(world, 3 * SECOND_US)?;
    world.stop_clients();
    until(world, "the clients finish", World::clients_are_done)?;
    Ok(restore)
}

/// Does on the first machine what `evermind restore` does. Returns the hold-off, in ms.
fn restore(world: &mut World, rng: &Rng, backup: Vec<u8>) -> anyhow::Result<u64> {
    let backup = BackupFile::from_bytes(backup)?;
    let header = backup.header();
    let last = header.state.last_applied;
    let old = OldState {
        cluster: header.cluster,
        last: last.ok_or_else(|| anyhow::anyhow!("the backup is empty"))?,
        table: backup.load()?.freeze(),
    };
    let place = world.places.get_mut(&NODES[0]).expect("a node");
    let (now_ms, next) = (place.host.clock().wall_ms(), old.table.next_fencing_token());
    let age_ms = now_ms - header.wall_ms;
    let restoration = Restoration {
        token_floor: restore::default_token_floor(next, age_ms, now_ms, rng.number()),
        hold_off_ms: restore::default_hold_off_ms(&old.table),
    };
    trace!(world.trace, "restore: {restoration:?}");
    let mut new = NewCluster {
        id: Default::default(),
        disk: rng.number().into(),
        restoration,
    };
    rng.fill(&mut new.id);
    let text = AuditText::new("restore-backup")?;
    let event = AuditEvent {
        at_ms: now_ms,
        entry: AuditEntry {
            by: text.clone(),
            address: text.clone(),
            request: text.clone(),
            action: text.clone(),
            details: text,
        },
        outcome: None,
    };
    place.disk = HostDisk::new(rng.named("restored disk"));
    let (disk, executor) = (Arc::new(place.disk.now()), Arc::new(InlineExecutor));
    let written = restore::write_to(disk, executor, Path::new(DATA_DIR), old, new, event);
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    place.node = runtime.block_on(written)?;
    place.is_restored = true;
    // A restore that has returned must survive a power cut.
    place.disk.power_cut();
    Ok(restoration.hold_off_ms)
}

/// Tries to demote the restored node while it is the only member.
fn refuses_to_lose_its_voter(world: &mut World) -> Result<(), String> {
    let mut decided = world.decide(Action::ChangeMember(ChangeMember {
        node: world.places[&NODES[0]].node,
        role: Role::Learner,
        replaces: None,
    }));
    steps(world, SECOND_US / 2)?;
    match decided.try_recv() {
        Ok(Decided::Refused(Refusal::Member(MemberRefusal::LastVoter))) => Ok(()),
        other => Err(format!("demotion of the last voter: {other:?}")),
    }
}

fn now(world: &World) -> Moment {
    Moment(world.now_us() * 1_000)
}

fn until(world: &mut World, what: &str, is_so: impl Fn(&World) -> bool) -> Result<(), String> {
    let by_us = world.now_us() + WITHIN_US;
    while !is_so(world) {
        if world.now_us() > by_us {
            let nodes = world.view(None).nodes;
            return Err(format!("{what}: not in time; nodes: {nodes:?}"));
        }
        steps(world, SECOND_US / 20)?;
    }
    Ok(())
}

fn steps(world: &mut World, us: u64) -> Result<(), String> {
    let until_us = world.now_us() + us;
    while world.now_us() < until_us {
        world.tick();
    }
    match NODES.iter().find_map(|id| world.ended(*id)) {
        Some(ended) => Err(format!("a node exited without a fault: {ended:?}")),
        None => Ok(()),
    }
}
