//! SE, and KL and K1 for stages and supervised sessions.

use evermind_lock::command::{StageName, StageRequest, StageStep, StageTerms};
use evermind_lock::names::Holder;

use super::*;
use crate::history::Forced;
use crate::history::sessions::{OpenSession, SessionOp};

const RENEW: Op = Op::Renew {
    at_least_ms: 1,
    token: 1,
};

fn held() -> Script {
    Script::new().grant("a", (0, 1), 1, 1_000)
}

fn add(script: Script, id: &str, step: StageStep, at_ms: u64, reply: Reply) -> Script {
    let id = Holder::new(id).expect("an id");
    let name = StageName { number: 1, id };
    let script = script.add(RENEW, "a", (at_ms, at_ms + 1), reply);
    script.with(|details| details.options.stage = Some(StageRequest { name, step }))
}

fn renewal() -> StageStep {
    StageStep::Renew(StageTerms {
        lease_ms: 101,
        owner: None,
    })
}

fn confirmed() -> Reply {
    Reply::Extended {
        token: 1,
        expires_in_ms: 101,
    }
}

/// Adds a stage that is believed for 100 ms.
fn works(script: Script, id: &str, at_ms: u64) -> Script {
    add(script, id, renewal(), at_ms, confirmed())
}

/// Adds a release by another process, while the first stage works.
fn cleaned_up() -> Script {
    let script = works(held(), "x", 10).release("a", (20, 21));
    script.with(|details| details.closed_for_ms = Some(90))
}

#[test]
fn a_stage_excludes_another_until_it_ends_or_lapses() {
    let first = || works(held(), "x", 10);
    assert_eq!(broken(&works(first(), "y", 50)), [Check::StageExclusion]);
    passes(&works(first(), "x", 50));
    passes(&works(first(), "y", 110));
    let ended = |id| add(first(), id, StageStep::End(None), 40, Reply::Unknown);
    passes(&works(ended("x"), "y", 50));
    assert_eq!(broken(&works(ended("z"), "y", 50)), [Check::StageExclusion]);
}

#[test]
fn the_release_of_another_process_admits_no_rival_during_a_stage() {
    let rival = |script: Script, at_ms| script.grant("b", (at_ms, at_ms + 1), 2, 100);
    assert_eq!(broken(&rival(cleaned_up(), 50)), [Check::StageExclusion]);
    passes(&rival(cleaned_up(), 120));
    let renewed = works(cleaned_up(), "x", 60);
    assert_eq!(broken(&rival(renewed, 120)), [Check::StageExclusion]);
    let mut forced = rival(cleaned_up(), 50);
    forced.history.forced.push(Forced {
        key: "k".to_owned(),
        token: 1,
        is_immediate: true,
        at: ms(30),
        confirmed: None,
    });
    passes(&forced);
}

#[test]
fn a_live_stage_is_renewed_after_the_release_of_another_process() {
    let lost = |at_ms| {
        let reply = refused(409, "stage_ended");
        add(cleaned_up(), "x", renewal(), at_ms, reply)
    };
    passes(&works(cleaned_up(), "x", 50));
    assert_eq!(broken(&lost(50)), [Check::KeptLock]);
    passes(&lost(120));
}

#[test]
fn only_its_supervisor_closes_a_supervised_session() {
    let closed = |is_supervised, by_supervisor| {
        let open = Reply::SessionOpen(OpenSession {
            name: "ses_1".to_owned(),
            expires_in_ms: 1_000,
            ..OpenSession::default()
        });
        let opening = Op::Session(SessionOp::Open { ttl_ms: 1_000 });
        let close = Op::Session(SessionOp::Close);
        let script = Script::new()
            .add(opening, "s", (0, 1), open.clone())
            .add(Op::Session(SessionOp::KeepAlive), "s", (10, 11), open)
            .with(|details| details.options.is_supervised = is_supervised)
            .add(close, "s", (20, 21), Reply::SessionClosed)
            .with(|details| details.options.is_supervised = by_supervisor);
        broken(&script)
    };
    assert_eq!(closed(false, false), []);
    assert_eq!(closed(true, true), []);
    assert_eq!(closed(true, false), [Check::SessionLifetime]);
}
