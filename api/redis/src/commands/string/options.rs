//! The options of `SET` and `GETEX`.

use crate::commands::Args;
use crate::commands::expiry::Time::{self, At, In};
use crate::commands::expiry::Unit::{Milliseconds, Seconds};
use crate::error::Error;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition<'a> {
    Absent,
    Present,
    Equal(&'a [u8]),
}

#[derive(Clone, Copy)]
pub(super) enum Expiry<'a> {
    Given(&'a [u8], Time),
    /// `KEEPTTL` or `PERSIST`.
    Keyword,
}

pub(super) struct Options<'a> {
    pub(super) condition: Option<Condition<'a>>,
    pub(super) expiry: Option<Expiry<'a>>,
    pub(super) has_get: bool,
}

impl<'a> Options<'a> {
    /// `keyword` is the command's option for an expiry without a time.
    pub(super) fn parse(words: Args<'a>, keyword: &[u8]) -> Result<Self, Error> {
        let time_of = |expiry| match expiry {
            Expiry::Given(_, time) => Some(time),
            Expiry::Keyword => None,
        };
        let mut condition = None;
        let mut expiry = None;
        let mut has_get = false;
        let mut words = words.iter().copied();
        while let Some(option) = words.next() {
            let mut operand = || words.next().ok_or(Error::Syntax);
            let earlier_condition = condition;
            let earlier_time = expiry.map(time_of);
            match option.to_ascii_uppercase().as_slice() {
                b"NX" => condition = Some(Condition::Absent),
                b"XX" => condition = Some(Condition::Present),
                b"IFEQ" => condition = Some(Condition::Equal(operand()?)),
                b"PX" => expiry = Some(Expiry::Given(operand()?, In(Milliseconds))),
                b"EX" => expiry = Some(Expiry::Given(operand()?, In(Seconds))),
                b"PXAT" => expiry = Some(Expiry::Given(operand()?, At(Milliseconds))),
                b"EXAT" => expiry = Some(Expiry::Given(operand()?, At(Seconds))),
                b"GET" => has_get = true,
                b"IFNE" | b"IFDEQ" | b"IFDNE" => {
                    return Err(Error::NotALock(
                        "SET takes only the conditions NX, XX and IFEQ",
                    ));
                }
                other if other == keyword => expiry = Some(Expiry::Keyword),
                _ => return Err(Error::Syntax),
            }
            // As in Redis, an option may be repeated, but not contradicted.
            if earlier_condition.is_some_and(|earlier| Some(earlier) != condition)
                || earlier_time.is_some_and(|earlier| Some(earlier) != expiry.map(time_of))
            {
                return Err(Error::Syntax);
            }
        }
        Ok(Self {
            condition,
            expiry,
            has_get,
        })
    }
}
