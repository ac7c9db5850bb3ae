//! Matches the usual ways to write compare-and-delete and compare-and-expire.
//!
//! ```text
//! script  = ["local v =" get] "if" test "then" branch ("else" branch "end" | "end" [branch])
//! test    = the stored value and ARGV[1], in any order, with "==" or "~=", optionally in ( )
//! branch  = "return" change | change "return" ("1" | "true")      if the value is equal
//!         | "return" ("0" | "-1" | "false" | "nil")               otherwise
//! change  = DEL or UNLINK of KEYS[1], or PEXPIRE or EXPIRE of KEYS[1] with ARGV[2]
//! ```

use super::replies::{one_or_minus_one, one_or_null};
use super::script::{Action, Script};
use super::tokens::CALLS;
use crate::lock_command::{Unit, changed_count};

/// The scripts by their change, and then by their reply for a value that is not equal.
static SCRIPTS: [[Script; 3]; 3] = [
    with_each_reply(Action::Release),
    with_each_reply(Action::Expire(Unit::Milliseconds)),
    with_each_reply(Action::Expire(Unit::Seconds)),
];
const NULL_REPLY: usize = 2;

const fn with_each_reply(action: Action) -> [Script; 3] {
    [
        Script::new(action, changed_count),
        Script::new(action, one_or_minus_one),
        Script::new(action, one_or_null),
    ]
}

/// Returns the script that has the canonical text `text`, if it is of the form above.
pub(super) fn parse(text: &str) -> Option<&'static Script> {
    let mut rest = Rest(text);
    let has_local = rest.take("local $0 = ");
    if has_local {
        rest.get()?;
    }
    rest.expect("if ")?;
    let is_equal_first = rest.test(has_local)?;
    rest.expect("then ")?;
    let (change, reply) = if is_equal_first {
        let change = rest.success()?;
        if rest.0 == "end " {
            return Some(&SCRIPTS[change][NULL_REPLY]);
        }
        (change, rest.otherwise(Rest::failure)?)
    } else {
        let reply = rest.failure()?;
        (rest.otherwise(Rest::success)?, reply)
    };
    rest.0.is_empty().then(|| &SCRIPTS[change][reply])
}

/// The tokens that have not been matched yet.
struct Rest<'a>(&'a str);

impl Rest<'_> {
    fn take(&mut self, tokens: &str) -> bool {
        self.expect(tokens).is_some()
    }

    fn expect(&mut self, tokens: &str) -> Option<()> {
        self.0 = self.0.strip_prefix(tokens)?;
        Some(())
    }

    /// Takes one of `choices`, and returns its index.
    fn choose(&mut self, choices: &[&str]) -> Option<usize> {
        choices.iter().position(|choice| self.take(choice))
    }

    fn get(&mut self) -> Option<()> {
        self.choose(&CALLS)?;
        self.expect("'get' , KEYS [ 1 ] ) ")
    }

    /// Takes the comparison. Returns `true` for `==`.
    fn test(&mut self, has_local: bool) -> Option<bool> {
        let stored = |rest: &mut Self| {
            if has_local {
                rest.expect("$0 ")
            } else {
                rest.get()
            }
        };
        let has_parentheses = self.take("( ");
        let is_reversed = self.take("ARGV [ 1 ] ");
        if !is_reversed {
            stored(self)?;
        }
        let is_equal = self.choose(&["== ", "~= "])? == 0;
        if is_reversed {
            stored(self)?;
        } else {
            self.expect("ARGV [ 1 ] ")?;
        }
        (!has_parentheses || self.take(") ")).then_some(is_equal)
    }

    /// Takes the second branch. The first has returned, so `else` is optional.
    fn otherwise(&mut self, branch: fn(&mut Self) -> Option<usize>) -> Option<usize> {
        let has_else = self.choose(&["else ", "end "])? == 0;
        let index = branch(self)?;
        (!has_else || self.take("end ")).then_some(index)
    }

    /// Takes the branch for an equal value, and returns the index of its change.
    fn success(&mut self) -> Option<usize> {
        let is_returned = self.take("return ");
        self.choose(&CALLS)?;
        let change = match self.choose(&["'del' ", "'unlink' "]) {
            Some(_) => 0,
            None => 1 + self.choose(&["'pexpire' ", "'expire' "])?,
        };
        self.expect(", KEYS [ 1 ] ")?;
        if change > 0 {
            self.choose(&[", ARGV [ 2 ] ", ", tonumber ( ARGV [ 2 ] ) "])?;
        }
        self.expect(") ")?;
        if !is_returned {
            self.choose(&["return 1 ", "return true "])?;
        }
        Some(change)
    }

    /// Takes the branch for any other value, and returns the index of its reply.
    fn failure(&mut self) -> Option<usize> {
        self.expect("return ")?;
        let reply = self.choose(&["0 ", "- 1 ", "false ", "nil "])?;
        Some(reply.min(NULL_REPLY))
    }
}
