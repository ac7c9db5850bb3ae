//! The parts of the listener that do no I/O, for the targets in `tests/fuzz/`.

use std::cell::RefCell;
use std::sync::Arc;

use evermind_admission::Priority;
use evermind_lock::command::{KeyId, LicenceId};
use evermind_lock::conditional::{Compared, Steps, Target, TargetState};
use futures_util::FutureExt as _;

use crate::call::{Body, Call, Host, Plan};
use crate::commands::Command;
use crate::error::Error;
use crate::multi::{Queue, Watched};
use crate::resp::{self, Protocol, Reply};
use crate::scripts::{SCRIPT_TIMEOUT, Script, ScriptPool, sha1_of};
use crate::transaction::View;

/// The words of a command, and the number of its bytes.
pub type Parsed<'a> = (Vec<&'a [u8]>, usize);

type Words<'a> = &'a [&'a [u8]];

/// Parses the first command of `input`. Returns `None` if more bytes are needed.
pub fn parse(input: &[u8]) -> Result<Option<Parsed<'_>>, String> {
    let frame = resp::parse(input).map_err(|error| error.to_string())?;
    Ok(frame.map(|frame| (frame.words, frame.len)))
}

/// The input of a call.
#[derive(Debug, Clone, Copy)]
pub enum Request<'a> {
    /// The name and the arguments of a command on keys.
    Command(&'a [u8], Words<'a>),
    /// The source, the keys and the arguments of a script.
    Script(&'a [u8], Words<'a>, Words<'a>),
    /// The watched states and the queued commands of a transaction.
    Exec(&'a [(Target, TargetState)], &'a [Words<'a>]),
}

impl<'a> Request<'a> {
    fn body(self) -> Body<'a> {
        match self {
            Self::Command(name, args) => Command::find(name, args.len())
                .map_or_else(Body::Invalid, |command| Body::Command(command, args)),
            Self::Script(source, keys, args) => {
                let script = Script {
                    sha1: sha1_of(source),
                    source: source.into(),
                };
                Body::Script { script, keys, args }
            }
            Self::Exec(states, commands) => {
                let mut watched = Watched::default();
                let states = states.iter().map(|(target, state)| (target, state));
                if watched.observe(states, true).is_err() {
                    watched.mark_dirty();
                }
                let mut queue = Queue::default();
                for (name, args) in commands.iter().filter_map(|words| words.split_first()) {
                    // The queue notes a failure.
                    drop(queue.push(name, args));
                }
                Body::Exec(queue, watched)
            }
        }
    }
}

/// The reply to a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The reply in RESP2.
    pub bytes: Vec<u8>,
    /// True if the call has failed. A script that only returns an error has not.
    pub has_failed: bool,
}

/// The interpreters of one licence.
pub struct Runner {
    scripts: ScriptPool,
}

/// A call that was run on a copy of the locks.
pub struct Planned<'a> {
    call: RefCell<Call<'a>>,
    view: View,
    /// The action to propose; `None` if the answer is final.
    pub steps: Option<Steps>,
    /// The reply on that copy.
    pub answer: Answer,
}

impl Default for Runner {
    fn default() -> Self {
        Self {
            scripts: ScriptPool::inline(),
        }
    }
}

impl Runner {
    /// Runs a call on the states that `read` returns. Both clocks show `now_ms`.
    pub fn plan<'a>(
        &self,
        request: Request<'a>,
        now_ms: u64,
        read: impl Fn(&Target) -> TargetState + Send + Sync + 'static,
    ) -> Planned<'a> {
        let view = View {
            read: Arc::new(read),
            now_ms,
            wall_ms: now_ms,
            prefix: Arc::default(),
        };
        let mut call = Call::new(request.body(), 0, Priority::Normal);
        let Plan { steps, reply } = at_once(call.plan(self.host(), &view));
        let answer = answer(&call, &reply);
        Planned {
            call: RefCell::new(call),
            view,
            steps,
            answer,
        }
    }

    /// Runs a call on the states that its action has found. Returns its reply, and the action that
    /// must be applied first, if any. Returns `None` if the call must be planned again.
    pub fn verify(
        &self,
        planned: &Planned<'_>,
        compared: &Compared,
    ) -> Option<(Answer, Option<Steps>)> {
        let call = &mut *planned.call.borrow_mut();
        let Plan { steps, reply } =
            at_once(call.verify(self.host(), &planned.view, compared, None))?;
        Some((answer(call, &reply), steps))
    }

    fn host(&self) -> Host<'_> {
        Host {
            scripts: &self.scripts,
            payer: (LicenceId(1), KeyId(1)),
            timeout: SCRIPT_TIMEOUT,
        }
    }
}

fn at_once<T>(run: impl Future<Output = Result<T, Error>>) -> T {
    let result = run.now_or_never().and_then(Result::ok);
    result.expect("an inline script never waits")
}

fn answer(call: &Call<'_>, reply: &Reply) -> Answer {
    let has_failed = match (&call.body, reply) {
        // An error that a script has raised ends with the script's SHA-1.
        (Body::Script { script, .. }, Reply::Error(Error::Script(text))) => {
            text.ends_with(&script.name())
        }
        (_, reply) => matches!(reply, Reply::Error(_)),
    };
    let mut bytes = Vec::new();
    reply.encode(Protocol::Resp2, &mut bytes);
    Answer { bytes, has_failed }
}
