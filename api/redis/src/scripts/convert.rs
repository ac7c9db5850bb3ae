//! Converts between Lua values and the Redis protocol, as
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion> specifies.

use mlua::{Lua, MultiValue, Table, Value};

use crate::error::Error;
use crate::resp::{COMMAND_BYTES_MAX, Reply};

/// Maximum size of a script's reply, in bytes. Each value counts [`VALUE_BYTES`] more.
const REPLY_BYTES_MAX: usize = 8 * 1024;
const VALUE_BYTES: usize = 16;
/// Maximum nesting of a script's reply. A table can contain itself.
const DEPTH_MAX: usize = 8;

/// Converts the arguments of `redis.call`. They may all be one long string, so their size is bounded
/// like that of a command.
pub(super) fn words(values: &MultiValue) -> Result<Vec<Vec<u8>>, Error> {
    let mut room = Room(COMMAND_BYTES_MAX);
    let too_large = || {
        let reason = format!("it calls a command with more than {COMMAND_BYTES_MAX} bytes");
        Error::ScriptRefused(reason)
    };
    let words = values.iter().map(|value| {
        let word = word(value)?;
        room.take(word.len()).ok_or_else(too_large)?;
        Ok(word)
    });
    words.collect()
}

#[allow(clippy::cast_possible_truncation, reason = "the number is whole")]
fn word(value: &Value) -> Result<Vec<u8>, Error> {
    Ok(match *value {
        Value::String(ref text) => text.as_bytes().to_vec(),
        Value::Integer(number) => number.to_string().into_bytes(),
        // This also turns -0 into 0.
        Value::Number(number) if number.fract() == 0.0 && number.abs() < 4e18 => {
            (number as i64).to_string().into_bytes()
        }
        Value::Number(number) => number.to_string().into_bytes(),
        _ => {
            return Err(Error::invalid(
                "Lua redis lib command arguments must be strings or integers",
            ));
        }
    })
}

/// Converts the reply to a command.
pub(super) fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    Ok(match reply {
        Reply::Status(status) => Value::Table(lua.create_table_from([("ok", &*status)])?),
        Reply::Error(error) => Value::Table(lua.create_table_from([("err", error.to_string())])?),
        Reply::Integer(number) => Value::Integer(number),
        Reply::Bulk(bytes) => Value::String(lua.create_string(bytes)?),
        Reply::Array(items) => {
            let table = lua.create_table()?;
            for item in items {
                table.raw_push(to_lua(lua, item)?)?;
            }
            Value::Table(table)
        }
        Reply::Map(entries) => {
            let items = entries
                .into_iter()
                .flat_map(|(name, value)| [Reply::Bulk(name), value]);
            to_lua(lua, Reply::Array(items.collect()))?
        }
        // No command on keys has the other replies.
        Reply::Null | Reply::NullArray | Reply::Push(_) => Value::Boolean(false),
    })
}

/// Converts the result of a script.
pub(super) fn to_reply(value: &Value) -> Result<Reply, Error> {
    let mut room = Room(REPLY_BYTES_MAX);
    room.convert(value, 0).ok_or_else(|| {
        Error::ScriptRefused(format!(
            "its reply has more than {REPLY_BYTES_MAX} bytes or {DEPTH_MAX} levels"
        ))
    })
}

/// The bytes that a reply or a command may still take.
struct Room(usize);

impl Room {
    fn take(&mut self, bytes: usize) -> Option<()> {
        self.0 = self.0.checked_sub(bytes)?;
        Some(())
    }

    #[allow(clippy::cast_possible_truncation, reason = "Redis truncates")]
    fn convert(&mut self, value: &Value, depth: usize) -> Option<Reply> {
        self.take(VALUE_BYTES)?;
        Some(match value {
            Value::Boolean(true) => Reply::Integer(1),
            Value::Integer(number) => Reply::Integer(*number),
            Value::Number(number) => Reply::Integer(*number as i64),
            Value::String(text) => {
                self.take(text.as_bytes().len())?;
                Reply::Bulk(text.as_bytes().to_vec())
            }
            Value::Table(table) => self.convert_table(table, depth)?,
            _ => Reply::Null,
        })
    }

    fn convert_table(&mut self, table: &Table, depth: usize) -> Option<Reply> {
        if let Value::String(text) = table.raw_get("err").ok()? {
            self.take(text.as_bytes().len())?;
            return Some(Reply::Error(Error::Script(text.to_string_lossy())));
        }
        if let Value::String(text) = table.raw_get("ok").ok()? {
            self.take(text.as_bytes().len())?;
            return Some(Reply::Status(text.to_string_lossy().into()));
        }
        if depth == DEPTH_MAX {
            return None;
        }
        let mut items = Vec::new();
        loop {
            match table.raw_get(items.len() + 1).ok()? {
                Value::Nil => return Some(Reply::Array(items)),
                item => items.push(self.convert(&item, depth + 1)?),
            }
        }
    }
}
