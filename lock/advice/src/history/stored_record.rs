//! The form of a record in an image.
//!
//! The layout of cluster version 5 has an optional admission in the middle. A third variant in its
//! place holds the later fields, so a record without them has the bytes that release 0.4.0 reads.

use std::borrow::Cow;
use std::num::NonZeroU32;

use evermind_lock::names::Owner;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::record::{Rare, Record};

#[derive(Serialize, Deserialize)]
enum Middle<'a> {
    Empty,
    Admitted(Cow<'a, Owner>),
    Version6(Option<NonZeroU32>, Option<Cow<'a, Rare>>),
}

impl Serialize for Record {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let rare = self.rare.as_deref();
        let middle = if self.api_key.is_some() || rare.is_some_and(Rare::has_additions) {
            Middle::Version6(self.api_key, rare.map(Cow::Borrowed))
        } else {
            let admitted_by = rare.and_then(|rare| rare.admitted_by.as_ref());
            admitted_by.map_or(Middle::Empty, |name| Middle::Admitted(Cow::Borrowed(name)))
        };
        (
            (&self.description, self.mode, self.ticket, self.token),
            (self.queued, self.granted, middle, self.downgraded),
            (self.ended, self.end, self.delay_ended, self.released),
            (self.started_wall_ms, self.released_wall_ms),
            (self.ended_wall_ms, self.is_success, &self.message),
            self.refused,
        )
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (
            (description, mode, ticket, token),
            (queued, granted, middle, downgraded),
            (ended, end, delay_ended, released),
            (started_wall_ms, released_wall_ms),
            (ended_wall_ms, is_success, message),
            refused,
        ) = Deserialize::deserialize(deserializer)?;
        let (api_key, rare) = match middle {
            Middle::Empty => (None, None),
            Middle::Admitted(name) => {
                let rare = Rare {
                    admitted_by: Some(name.into_owned()),
                    ..Rare::default()
                };
                (None, Some(rare))
            }
            Middle::Version6(api_key, rare) => (api_key, rare.map(Cow::into_owned)),
        };
        Ok(Self {
            description,
            mode,
            ticket,
            token,
            queued,
            granted,
            rare: rare.map(Box::new),
            downgraded,
            ended,
            end,
            delay_ended,
            released,
            started_wall_ms,
            released_wall_ms,
            ended_wall_ms,
            is_success,
            message,
            refused,
            api_key,
        })
    }
}
