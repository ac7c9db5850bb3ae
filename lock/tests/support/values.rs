//! The conditional actions of scripts, and the text of their outcomes.

use evermind_lock::conditional::{
    Compared, Conditional, Effect, Expected, ReceiptId, Step, Steps, Target, TargetState,
};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::{Key, LockValue};

use crate::support::actions::description;
use crate::support::line::{Line, number};

fn value(text: &str) -> Result<LockValue, String> {
    LockValue::new(text.as_bytes()).map_err(|e| e.to_string())
}

/// `if STEP…`, with `try=MS` for the try lease of each step, `owner=`, and the word `paid`.
pub(crate) fn conditional(line: &Line<'_>) -> Result<Conditional, String> {
    let try_lease_ms = line.given("try")?;
    let words = line.words[1..].iter().filter(|word| **word != "paid");
    let steps = words.map(|word| step(word, try_lease_ms));
    let steps = steps.collect::<Result<Vec<_>, _>>()?;
    Ok(Conditional {
        caller: line.caller()?,
        steps: Steps::try_from(steps).map_err(|e| e.to_string())?,
        owner: description(line).owner,
        is_paid: line.words.contains(&"paid"),
    })
}

/// `TARGET:EXPECTED:EFFECT`. A target is `KEY`, or `KEY#NUMBER` for a receipt.
pub(crate) fn step(word: &str, try_lease_ms: Option<u64>) -> Result<Step, String> {
    let [target, expectation, change] = word.split(':').collect::<Vec<_>>()[..] else {
        return Err(format!("not a step: {word}"));
    };
    let (key, receipt) = match target.split_once('#') {
        Some((key, id)) => (key, Some(ReceiptId(u128::from(number(id)?).to_be_bytes()))),
        None => (target, None),
    };
    let key = Key::new(key).map_err(|e| e.to_string())?;
    Ok(Step {
        target: Target { key, receipt },
        expected: expected(expectation)?,
        effect: effect(change)?,
        try_lease_ms,
    })
}

/// `any`, `taken`, `foreign`, `free`, `is,VALUE` or `exactly,VALUE,TOKEN,EXPIRY`.
fn expected(text: &str) -> Result<Expected, String> {
    Ok(match text.split(',').collect::<Vec<_>>()[..] {
        ["any"] => Expected::Any,
        ["taken"] => Expected::Taken,
        ["foreign"] => Expected::Foreign,
        ["free"] => Expected::State(TargetState::Free),
        ["is", text] => Expected::Value(value(text)?),
        ["exactly", text, token, expiry] => Expected::State(TargetState::Stored {
            fencing_token: number(token)?,
            value: value(text)?,
            expires_at_ms: number(expiry)?,
        }),
        _ => return Err(format!("not an expectation: {text}")),
    })
}

/// `read`, `release`, `create,VALUE,MS`, `update,VALUE,MS` or `prolong,MS`. In an
/// update, `-` keeps a part.
fn effect(text: &str) -> Result<Effect, String> {
    Ok(match text.split(',').collect::<Vec<_>>()[..] {
        ["read"] => Effect::Read,
        ["release"] => Effect::Release,
        ["create", text, ms] => Effect::Create {
            value: value(text)?,
            lease_ms: number(ms)?,
        },
        ["update", text, ms] => Effect::Update {
            value: (text != "-").then(|| value(text)).transpose()?,
            lease_ms: (ms != "-").then(|| number(ms)).transpose()?,
        },
        ["prolong", ms] => Effect::Prolong {
            lease_ms: number(ms)?,
        },
        _ => return Err(format!("not an effect: {text}")),
    })
}

pub(crate) fn compared_text(compared: &Compared) -> String {
    let until = |ms: u64| match ms {
        NO_EXPIRY => "without expiry".to_owned(),
        _ => format!("until {ms}"),
    };
    let states = compared.states.iter().map(|state| match state {
        TargetState::Free => "free".to_owned(),
        TargetState::Stored {
            fencing_token,
            value,
            expires_at_ms,
        } => {
            let value = value.as_bytes().escape_ascii();
            format!("{value} token {fencing_token} {}", until(*expires_at_ms))
        }
        TargetState::Foreign { expires_at_ms } => {
            expires_at_ms.map_or("foreign".to_owned(), |ms| format!("foreign {}", until(ms)))
        }
    });
    let result = if compared.is_applied {
        "applied"
    } else {
        "conflict"
    };
    let states = states.collect::<Vec<_>>().join(", ");
    format!("{result} at {} on [{states}]", compared.now_ms)
}
