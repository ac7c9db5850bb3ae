//! Decides the calls of Redis clients on a real lock table, and checks each.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::command::{
    Acquire, Action, Claim, Command, KeyHash, KeyId, OpId, Operation, Stamp,
};
use evermind_lock::conditional::{Compared, Conditional, Effect, Step, Steps, Target, TargetState};
use evermind_lock::limits::LONG_LEASE_MS_MAX;
use evermind_lock::names::{Holder, Key, TenantId};
use evermind_lock::outcome::Outcome;
use evermind_lock::table::{EntryContext, LockTable};
use evermind_redis::fuzzing::{Answer, Planned, Request, Runner};

use crate::memory::Memory;

/// The locks that every input starts with: free, a string, a hash, held over HTTP, and for ever.
pub(crate) const KEYS: [&[u8]; 5] = [b"a", b"b", b"c", b"d", b"e"];

/// Two runs of 200 ms, and a margin for the sanitizers and a busy machine.
const PLAN_TIME_MAX: Duration = Duration::from_secs(5);
/// An interpreter of 512 KiB, and the keys, values and error messages outside it.
const PLAN_BYTES_MAX: usize = 2 << 20;
/// A transaction that reads 32 values of 1 KiB.
const REPLY_BYTES_MAX: usize = 34 * 1024;
/// The API key of the first entry.
const CALLER: KeyId = KeyId(1);

pub(crate) fn tenant() -> TenantId {
    TenantId::new("tenant").expect("a valid name")
}

pub(crate) fn target(name: &[u8]) -> Option<Target> {
    Some(Key::new(str::from_utf8(name).ok()?).ok()?.into())
}

/// A lock table and the interpreters of its tenant.
pub(crate) struct Node {
    table: Arc<Mutex<LockTable>>,
    log_index: u64,
    now_ms: u64,
    runner: Runner,
}

impl Node {
    pub(crate) fn new() -> Self {
        let mut node = Self {
            table: Arc::default(),
            log_index: 0,
            now_ms: 1_000,
            runner: Runner::default(),
        };
        node.apply(Action::AddApiKey {
            hash: KeyHash([1; _]),
            tenant: tenant(),
        });
        node.apply(Action::RaiseClusterVersion(CLUSTER_VERSION_MAX));
        node.apply(Action::Acquire(Acquire {
            caller: CALLER,
            claim: Claim::exclusive(Key::new("d").expect("a key"), 7_000),
            holder: Holder::new("native").expect("a holder"),
            retry_attempts: 0,
            window_ms: 0,
            fifo: false,
            idempotency: None,
        }));
        let commands: [&[&[u8]]; 5] = [
            &[b"SET", b"b", b"v", b"NX", b"PX", b"1500"],
            &[b"EXISTS", b"c"],
            &[b"HSET", b"c", b"v", b"1"],
            &[b"PEXPIRE", b"c", b"3000"],
            &[b"SET", b"e", b"w", b"NX"],
        ];
        let planned = node.plan(Request::Exec(&[], &commands), None);
        let compared = node.decide(&planned.steps.expect("the commands use keys"));
        assert!(compared.is_some_and(|compared| compared.is_applied));
        node
    }

    pub(crate) fn state(&self, target: &Target) -> TargetState {
        self.table.lock().unwrap().target_state(&tenant(), target)
    }

    pub(crate) fn advance(&mut self, ms: u64) {
        self.now_ms += ms;
        self.apply(Action::Expire);
    }

    /// Plans a call on the true states, or as if every lock had the state `stale`.
    pub(crate) fn plan<'a>(&self, request: Request<'a>, stale: Option<TargetState>) -> Planned<'a> {
        let table = Arc::clone(&self.table);
        let tenant = tenant();
        let read = move |target: &Target| match &stale {
            Some(state) if target.receipt.is_none() => state.clone(),
            _ => table.lock().unwrap().target_state(&tenant, target),
        };
        let memory = Memory::watch();
        let began = Instant::now();
        let planned = self.runner.plan(request, self.now_ms, read);
        assert!(began.elapsed() < PLAN_TIME_MAX, "{:?}", began.elapsed());
        memory.at_most(PLAN_BYTES_MAX);

        let reply = &planned.answer.bytes;
        let is_one_value = after_value(reply).is_some_and(<[u8]>::is_empty);
        assert!(
            is_one_value && reply.len() <= REPLY_BYTES_MAX,
            "{}",
            reply.escape_ascii()
        );
        assert!(!planned.answer.has_failed || writes(planned.steps.as_ref()).is_empty());
        planned
    }

    /// Decides a call, first on a copy whose locks all have the state of the key `choice`. Returns
    /// the plan on the true states.
    pub(crate) fn call<'a>(&mut self, request: Request<'a>, choice: usize) -> Planned<'a> {
        let exact = self.plan(request, None);
        if depends_on_run(request, &exact.answer) {
            return exact;
        }
        let other = target(KEYS[choice % KEYS.len()]).expect("a key");
        let stale = self.plan(request, Some(self.state(&other)));
        assert!(
            self.finishes(request, &stale, &exact) || self.finishes(request, &exact, &exact),
            "a plan on the true states has a conflict: {:?}",
            exact.steps
        );
        exact
    }

    /// Proposes `planned`. Returns `true` if that ends the call, which must then equal `exact`.
    fn finishes(
        &mut self,
        request: Request<'_>,
        planned: &Planned<'_>,
        exact: &Planned<'_>,
    ) -> bool {
        let Some(steps) = &planned.steps else {
            // Only a limit can depend on the states.
            assert!(planned.answer == exact.answer || planned.answer.has_failed);
            return true;
        };
        let Some(compared) = self.decide(steps) else {
            return true;
        };
        let (answer, written) = if compared.is_applied && steps.has_writes() {
            (planned.answer.clone(), writes(Some(steps)))
        } else if let Some((answer, renewal)) = self.runner.verify(planned, &compared) {
            let compared = renewal.as_ref().and_then(|steps| self.decide(steps));
            assert!(compared.is_none_or(|compared| compared.is_applied));
            (answer, writes(renewal.as_ref()))
        } else {
            return false;
        };
        if exact.steps.is_some() && !depends_on_run(request, &answer) {
            assert_eq!(
                (&answer, written),
                (&exact.answer, writes(exact.steps.as_ref()))
            );
        }
        true
    }

    /// Returns `None` if an expiry is too long, which is the only possible refusal.
    fn decide(&mut self, steps: &Steps) -> Option<Compared> {
        let outcome = self.apply(Action::Conditional(Conditional {
            caller: CALLER,
            steps: steps.clone(),
            owner: None,
            is_paid: false,
        }));
        if let Outcome::Compared(compared) = outcome {
            return Some(compared);
        }
        let lease_ms = |step: &Step| [step.effect.lease_ms(), step.try_lease_ms];
        let mut leases = steps.as_slice().iter().flat_map(lease_ms).flatten();
        assert!(leases.any(|ms| ms > LONG_LEASE_MS_MAX), "{outcome:?}");
        None
    }

    fn apply(&mut self, action: Action) -> Outcome {
        self.log_index += 1;
        let stamp = Stamp {
            cluster_ms: self.now_ms,
            term: 1,
            wall_ms: self.now_ms,
        };
        let at = EntryContext {
            log_index: self.log_index,
            term: 1,
            stamp: Some(stamp),
        };
        let id = OpId {
            node: 1,
            incarnation: 1,
            sequence: self.log_index,
        };
        let operation = Some(Operation {
            id,
            answered_below: id.sequence,
        });
        let mut table = self.table.lock().unwrap();
        let decision = table.apply(at, Command { operation, action }, &mut Vec::new());
        decision.outcome
    }
}

/// Returns the changes of an action. A prolongation counts as the update that it stands for.
pub(crate) fn writes(steps: Option<&Steps>) -> Vec<(Target, Effect)> {
    let write = |step: &Step| {
        let effect = match &step.effect {
            Effect::Read => return None,
            Effect::Prolong { lease_ms } => Effect::Update {
                value: None,
                lease_ms: Some(*lease_ms),
            },
            effect => effect.clone(),
        };
        Some((step.target.clone(), effect))
    };
    let steps = steps.into_iter().flat_map(Steps::as_slice);
    steps.filter_map(write).collect()
}

pub(crate) fn contains(bytes: &[u8], text: &str) -> bool {
    bytes
        .windows(text.len())
        .any(|part| part == text.as_bytes())
}

/// Returns `true` if a second run may differ: the order of `pairs` is undefined, and a script near
/// a limit of time or memory may pass it once.
pub(crate) fn depends_on_run(request: Request<'_>, answer: &Answer) -> bool {
    let Request::Script(source, ..) = request else {
        return false;
    };
    let is_pairs = |at: usize| source[at..].starts_with(b"pairs") && !source[..at].ends_with(b"i");
    (0..source.len()).any(is_pairs) || contains(&answer.bytes, "it needs more than")
}

/// Returns the bytes after the first value of RESP2, so that no reply can forge a second.
fn after_value(bytes: &[u8]) -> Option<&[u8]> {
    let end = bytes.iter().position(|byte| b"\r\n".contains(byte))?;
    let rest = bytes[end..].strip_prefix(b"\r\n")?;
    let (marker, text) = bytes[..end].split_first()?;
    let length = || str::from_utf8(text).ok()?.parse::<usize>().ok();
    match marker {
        b'+' | b'-' | b':' => Some(rest),
        b'$' | b'*' if text == b"-1" => Some(rest),
        b'$' => rest.get(length()?..)?.strip_prefix(b"\r\n"),
        b'*' => (0..length()?).try_fold(rest, |rest, _| after_value(rest)),
        _ => None,
    }
}
