//! The state of a node without consensus, for unit tests.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use evermind_lock::table::ApplyBudget;
use evermind_storage::blocking::{BlockingExecutor, Signal, ThreadExecutor};
use evermind_storage::disk::RealDisk;
use evermind_storage::history_file::HistoryFile;
use evermind_storage::state_machine::{LogExtent, NoopObserver, StateMachine, StateMachineOptions};
use evermind_storage::testing::MemoryTables;
use parking_lot::Mutex;
use tokio::sync::watch;

use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::member::NodeInfo;
use evermind_storage::data_dir::DiskHistory;

use super::lock_history::LockHistory;
use super::state::{NodeState, log_point};
use super::time::clock::SystemClocks;
use super::writes::writer::{ProposerQueue, Writer};
use crate::peer::{AddressBook, Identity};

/// Returns the writer of node 1 in its first incarnation, with an empty table and no proposer.
pub(super) fn writer() -> (Arc<Writer>, ProposerQueue) {
    let dir = tempfile::tempdir().expect("a directory");
    let table = state_machine(dir.path()).handle();
    let addresses = AddressBook::default();
    let file = HistoryFile::new(Arc::new(RealDisk), dir.path(), [7; 16]);
    let history = LockHistory::new(file, Arc::new(ThreadExecutor), log_point(&table.progress()));
    let (state, queue) = NodeState::new(1, 1, Arc::new(SystemClocks), table, addresses, history);
    (Arc::clone(&state.writer), queue)
}

pub(super) fn state_machine(dir: &Path) -> StateMachine {
    let (state_machine, _) = StateMachine::open(StateMachineOptions {
        disk: Arc::new(RealDisk),
        executor: Arc::new(ThreadExecutor),
        tables: Arc::new(MemoryTables::default()),
        table_dir: dir.into(),
        snapshot_dir: dir.into(),
        log: LogExtent::default(),
        synced: watch::Sender::default().subscribe(),
        observer: Arc::new(NoopObserver),
        apply_budget: ApplyBudget::default(),
    })
    .expect("an empty state machine");
    state_machine
}

/// Returns the identity of the node in [`writer`].
pub(super) fn identity() -> Identity {
    Identity {
        cluster: Some([7; 16]),
        node: 1,
        history: DiskHistory::default(),
        info: NodeInfo {
            cluster_version: CLUSTER_VERSION_MAX,
            ..NodeInfo::default()
        },
        secret: None,
    }
}

type Step = Box<dyn FnMut() -> ControlFlow<()> + Send>;

/// A stalled disk: keeps all blocking work until the test runs it.
#[derive(Default)]
pub(super) struct HeldExecutor {
    jobs: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
    steps: Mutex<Vec<Step>>,
}

impl HeldExecutor {
    /// Runs the waiting jobs, and one step of each worker. Returns the number of jobs.
    pub(super) fn run(&self) -> usize {
        let jobs = std::mem::take(&mut *self.jobs.lock());
        let count = jobs.len();
        for job in jobs {
            job();
        }
        self.steps.lock().retain_mut(|step| step().is_continue());
        count
    }
}

impl BlockingExecutor for HeldExecutor {
    fn run_on_signal(&self, _: &'static str, _: Arc<Signal>, step: Step) {
        self.steps.lock().push(step);
    }

    fn spawn(&self, _: &'static str, job: Box<dyn FnOnce() + Send>) {
        self.jobs.lock().push(job);
    }
}
