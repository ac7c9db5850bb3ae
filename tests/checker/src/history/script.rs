//! Histories written by hand, for tests. Times are in milliseconds.

use evermind_lock::claim::LockMode;
use evermind_lock::freeze::FreezeTarget;
use evermind_lock::names::Key;
use serde_json::{Value, json};

use crate::history::freezes::{FreezeCall, FreezeOp};
use crate::history::mode::Mode;
use crate::history::{Details, History, LockView, Moment, Op, Record, Reply, Write};

/// A history under construction. Each method adds one record.
#[derive(Debug, Default)]
pub(crate) struct Script {
    pub(crate) history: History,
    key: String,
}

pub(crate) fn ms(ms: u64) -> Moment {
    Moment(ms * 1_000_000)
}

/// The send time of a request and the time at which its reply was read.
pub(crate) type Span = (u64, u64);

/// An acquire for tests in which its options do not matter.
pub(crate) const ACQUIRE: Op = Op::Acquire {
    lease_ms: 100,
    retry_attempts: 10,
    retry_delay_ms: 100,
    retry_jitter_ms: 0,
    fifo: true,
};

pub(crate) fn granted(token: u64, expires_in_ms: u64, waited_ms: u64) -> Reply {
    Reply::Granted {
        token,
        expires_in_ms,
        waited_ms,
        attempts: 1,
    }
}

pub(crate) fn refused(status: u16, code: &str) -> Reply {
    Reply::refused(status, code, 0)
}

impl Script {
    pub(crate) fn new() -> Self {
        Self::default().on("k")
    }

    /// The next records are for another lock.
    pub(crate) fn on(mut self, key: &str) -> Self {
        key.clone_into(&mut self.key);
        self
    }

    pub(crate) fn add(mut self, op: Op, uuid: &str, span: Span, reply: Reply) -> Self {
        self.history.records.push(Record {
            client: 1,
            node: 1,
            key: self.key.clone(),
            uuid: uuid.to_owned(),
            idempotency: None,
            op,
            invoked: ms(span.0),
            returned: ms(span.1),
            reply,
            log_index: None,
            details: Details::default(),
        });
        self
    }

    pub(crate) fn entry(mut self, index: u64) -> Self {
        let last = self.history.records.last_mut().expect("a record to place");
        last.log_index = Some(index);
        self
    }

    /// Sets the `Idempotency-Key` of the last record.
    pub(crate) fn named(mut self, name: &str) -> Self {
        let last = self.history.records.last_mut().expect("a record to name");
        last.idempotency = Some(name.to_owned());
        self
    }

    /// A granted acquire. Its lease is 1 ms longer than `lease_ms`, which the rounding of cluster
    /// time may take away.
    pub(crate) fn grant(self, uuid: &str, span: Span, token: u64, lease_ms: u64) -> Self {
        let op = Op::Acquire {
            lease_ms: lease_ms + 1,
            retry_attempts: 10,
            retry_delay_ms: 100,
            retry_jitter_ms: 0,
            fifo: true,
        };
        self.add(op, uuid, span, granted(token, lease_ms + 1, 0))
    }

    pub(crate) fn unanswered(self, uuid: &str, span: Span) -> Self {
        self.add(ACQUIRE, uuid, span, Reply::Unknown)
    }

    pub(crate) fn extend(self, uuid: &str, span: Span, token: u64, left_ms: u64) -> Self {
        let reply = Reply::Extended {
            token,
            expires_in_ms: left_ms + 1,
        };
        self.add(Op::Extend { extend_by_ms: 50 }, uuid, span, reply)
    }

    pub(crate) fn release(self, uuid: &str, span: Span) -> Self {
        self.add(Op::Release, uuid, span, Reply::Released)
    }

    pub(crate) fn held(self, span: Span, token: u64) -> Self {
        let reply = Reply::Held(LockView {
            token,
            expires_in_ms: 1,
            waiting: 0,
            fifo: true,
        });
        self.add(Op::Read, "", span, reply)
    }

    pub(crate) fn free(self, span: Span) -> Self {
        self.add(Op::Read, "", span, Reply::Free)
    }

    /// Changes the details of the last record.
    pub(crate) fn with(mut self, change: impl FnOnce(&mut Details)) -> Self {
        change(&mut self.history.records.last_mut().expect("a record").details);
        self
    }

    /// A grant that its client believed in for the whole span.
    pub(crate) fn hold(self, uuid: &str, span: Span, token: u64, mode: Mode) -> Self {
        let small = |number| u32::try_from(number).expect("small");
        let script = self.grant(uuid, (0, span.0), token, 1_000);
        let script = script.with(|details| match mode {
            Mode::Exclusive | Mode::Downgraded => {}
            Mode::Shared { fence_from } => {
                (details.options.mode, details.fence_from) = (LockMode::Shared, Some(fence_from));
            }
            Mode::Permits { permits, limit } => {
                let (permits, limit) = (small(permits), small(limit));
                details.options.mode = LockMode::Permits { permits, limit };
            }
        });
        if mode == Mode::Downgraded {
            return script;
        }
        script.release(uuid, (span.1, 1_000))
    }

    /// A confirmed request for the current key, taken as a prefix. The key is also the freeze's id.
    fn change_freeze(mut self, op: FreezeOp, span: Span) -> Self {
        self.history.freezes.push(FreezeCall {
            tenant: "team".to_owned(),
            is_first_tenant: true,
            target: FreezeTarget::Prefix(Key::new(&self.key).expect("a key")),
            op,
            invoked: ms(span.0),
            returned: ms(span.1),
            applied: (0, 0),
            status: Some(200),
            body: Value::Null,
        });
        self
    }

    /// Adds a freeze. As in [`Self::grant`], it lasts 1 ms longer than `duration_ms`.
    pub(crate) fn freeze(self, span: Span, duration_ms: u64) -> Self {
        let op = FreezeOp::Add {
            id: self.key.clone(),
            reason: "incident".to_owned(),
            duration_ms: duration_ms.saturating_add(1),
            is_exclusive: false,
        };
        self.change_freeze(op, span)
    }

    pub(crate) fn unfreeze(self, span: Span) -> Self {
        let id = self.key.clone();
        self.change_freeze(FreezeOp::Remove { id }, span)
    }

    /// Sets the remaining time of a freeze, like [`Self::freeze`].
    pub(crate) fn set_freeze_end(self, span: Span, duration_ms: u64) -> Self {
        let op = FreezeOp::Change {
            id: self.key.clone(),
            reason: None,
            duration_ms: Some(duration_ms.saturating_add(1)),
        };
        self.change_freeze(op, span)
    }

    /// An admission that has returned `token`, or got no response.
    pub(crate) fn admit(self, span: Span, ids: &[&str], token: Option<u64>) -> Self {
        let freezes = ids.iter().map(|id| (*id).to_owned()).collect();
        let mut script = self.change_freeze(FreezeOp::Admit { ticket: 1, freezes }, span);
        let call = script.history.freezes.last_mut().expect("an admission");
        call.body = json!({ "fencingToken": token });
        script.freeze_status(token.map(|_| 200))
    }

    /// Sets the status of the last change of a freeze; `None` if it got no response.
    pub(crate) fn freeze_status(mut self, status: Option<u16>) -> Self {
        self.history.freezes.last_mut().expect("a change").status = status;
        self
    }

    /// Marks the last write as a reader's.
    pub(crate) fn fence_from(mut self, token: u64) -> Self {
        self.history.writes.last_mut().expect("a write").fence_from = Some(token);
        self
    }

    pub(crate) fn write(mut self, uuid: &str, token: u64, at_ms: u64, accepted: bool) -> Self {
        self.history.writes.push(Write {
            key: self.key.clone(),
            uuid: uuid.to_owned(),
            token,
            fence_from: None,
            at: ms(at_ms),
            accepted,
        });
        self
    }
}
