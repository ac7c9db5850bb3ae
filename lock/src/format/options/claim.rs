//! The stored forms of acquire options, used in both log entries and lock records.

use std::fmt;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{OptionList, Options, TaggedOption};
use crate::claim::{ClaimOptions, KeySelection, LockMode, NO_OPTIONS};
use crate::format::next;

impl Options for ClaimOptions {
    #[inline]
    fn each_option(&self, mut visit: impl FnMut(TaggedOption)) {
        // Without `..`, so that a new field cannot be forgotten.
        let Self {
            mode,
            max_hold_ms,
            lock_delay_ms,
            session,
            keys,
            is_hold,
            value,
        } = self;
        if *mode != LockMode::Exclusive {
            visit(TaggedOption::Mode(*mode));
        }
        if let Some(ms) = max_hold_ms {
            visit(TaggedOption::MaxHoldMs(*ms));
        }
        if *lock_delay_ms > 0 {
            visit(TaggedOption::LockDelayMs(*lock_delay_ms));
        }
        if let Some(id) = session {
            visit(TaggedOption::Session(*id));
        }
        if let KeySelection::All(keys) = keys {
            visit(TaggedOption::Keys(keys.clone()));
        }
        if let KeySelection::AnyOf(pool) = keys {
            visit(TaggedOption::Pool(pool.clone()));
        }
        if *is_hold {
            visit(TaggedOption::Hold);
        }
        if let Some(value) = value {
            visit(TaggedOption::Value(value.clone()));
        }
    }

    fn set_option(&mut self, option: &TaggedOption) {
        match option {
            TaggedOption::Mode(mode) => self.mode = *mode,
            TaggedOption::MaxHoldMs(ms) => self.max_hold_ms = Some(*ms),
            TaggedOption::LockDelayMs(ms) => self.lock_delay_ms = *ms,
            TaggedOption::Session(id) => self.session = Some(*id),
            TaggedOption::Keys(keys) => self.keys = KeySelection::All(keys.clone()),
            TaggedOption::Pool(pool) => self.keys = KeySelection::AnyOf(pool.clone()),
            TaggedOption::Hold => self.is_hold = true,
            TaggedOption::Value(value) => self.value = Some(value.clone()),
            TaggedOption::ReleaseAfterMs(_)
            | TaggedOption::SetsLease
            | TaggedOption::Outcome(_) => {}
        }
    }
}

/// The start of stored acquire options. The fixed layout starts with the lock mode, and the list
/// takes the first tag that no mode has. So actions and lock records keep their tags.
#[derive(Serialize, Deserialize)]
enum Head {
    Exclusive,
    Shared,
    Permits { permits: u32, limit: u32 },
    List(OptionList),
}

impl Serialize for ClaimOptions {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        if self.list_version().is_some() {
            return Head::List(self.list()).serialize(s);
        }
        let head = match self.mode {
            LockMode::Exclusive => Head::Exclusive,
            LockMode::Shared => Head::Shared,
            LockMode::Permits { permits, limit } => Head::Permits { permits, limit },
        };
        (
            head,
            self.max_hold_ms,
            self.lock_delay_ms,
            self.session,
            self.keys.all(),
        )
            .serialize(s)
    }
}

impl<'de> Deserialize<'de> for ClaimOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(5, OptionsVisitor)
    }
}

struct OptionsVisitor;

impl<'de> Visitor<'de> for OptionsVisitor {
    type Value = ClaimOptions;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("acquire options")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<ClaimOptions, A::Error> {
        let f = &mut fields;
        let mode = match next(f)? {
            Head::Exclusive => LockMode::Exclusive,
            Head::Shared => LockMode::Shared,
            Head::Permits { permits, limit } => LockMode::Permits { permits, limit },
            Head::List(list) => return NO_OPTIONS.clone().with_list(&list),
        };
        Ok(ClaimOptions {
            mode,
            max_hold_ms: next(f)?,
            lock_delay_ms: next(f)?,
            session: next(f)?,
            keys: next::<Option<_>, _>(f)?.map_or(KeySelection::One, KeySelection::All),
            ..NO_OPTIONS.clone()
        })
    }
}
