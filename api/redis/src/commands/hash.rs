//! The commands on locks whose value is a hash with one field, as Redisson's `RLock` has it.

use super::Args;
use super::string::NATIVE_VALUE;
use crate::data::Data;
use crate::error::Error;
use crate::resp::{Reply, integer};
use crate::transaction::{BufferedKey, Transaction};

const SECOND_FIELD: Error = Error::NotALock(
    "a hash has one field, its holder; for a read-write lock or a semaphore, use an Evermind client",
);

/// Returns the value of the field `field_name`, if the key has it.
fn field_value(key: &mut BufferedKey, field_name: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    match key.value().as_ref().map(Data::decode) {
        Some(Data::Hash { field, value }) => Ok((field == field_name).then(|| value.to_vec())),
        Some(Data::String(_)) => Err(Error::WrongType),
        None => Ok(None),
    }
}

/// Like [`field_value`], but fails if the key has another field.
fn value_to_replace(key: &mut BufferedKey, field: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    key.check_writable()?;
    match field_value(key, field)? {
        None if key.exists() => Err(SECOND_FIELD),
        value => Ok(value),
    }
}

/// `HEXISTS key field`
pub(super) fn exists(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let value = field_value(tx.key(args[0])?, args[1])?;
    Ok(Reply::Integer(value.is_some().into()))
}

/// `HGET key field`
pub(super) fn get(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let value = field_value(tx.key(args[0])?, args[1])?;
    Ok(value.map_or(Reply::Null, Reply::Bulk))
}

/// `HMGET key field…`
pub(super) fn get_several(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let values = args[1..].iter().map(|field| get(tx, &[args[0], field]));
    values.collect::<Result<_, _>>().map(Reply::Array)
}

type Entry = (Vec<u8>, Vec<u8>);

/// Returns the field and its value. A lock of the HTTP API has one, or clients would take it for free.
fn entry(key: &mut BufferedKey) -> Result<Option<Entry>, Error> {
    match key.value().as_ref().map(Data::decode) {
        Some(Data::Hash { field, value }) => Ok(Some((field.to_vec(), value.to_vec()))),
        Some(Data::String(_)) => Err(Error::WrongType),
        None => Ok(key.exists().then(|| (NATIVE_VALUE.to_vec(), b"1".to_vec()))),
    }
}

/// `HLEN key`
pub(super) fn length(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    Ok(Reply::Integer(entry(tx.key(args[0])?)?.is_some().into()))
}

/// `HKEYS key` and `HVALS key`
pub(super) fn list(
    tx: &mut Transaction,
    args: Args<'_>,
    part: fn(Entry) -> Vec<u8>,
) -> Result<Reply, Error> {
    let parts = entry(tx.key(args[0])?)?.into_iter().map(part);
    Ok(Reply::Array(parts.map(Reply::Bulk).collect()))
}

/// `HGETALL key`
pub(super) fn get_all(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let entries = entry(tx.key(args[0])?)?.into_iter();
    Ok(Reply::Map(
        entries
            .map(|(field, value)| (field, Reply::Bulk(value)))
            .collect(),
    ))
}

/// `HDEL key field…`. As in Redis, the key ends with its last field.
pub(super) fn delete(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let key = tx.key(args[0])?;
    let is_named = entry(key)?.is_some_and(|(field, _)| args[1..].contains(&field.as_slice()));
    Ok(Reply::Integer((is_named && key.delete()).into()))
}

/// `HSETNX key field value`
pub(super) fn set_if_absent(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    match field_value(tx.key(args[0])?, args[1])? {
        Some(_) => Ok(Reply::Integer(0)),
        None => set(tx, args, "hsetnx"),
    }
}

/// `HSET key field value`
pub(super) fn set(
    tx: &mut Transaction,
    args: Args<'_>,
    command: &'static str,
) -> Result<Reply, Error> {
    let [name, field, value] = *args else {
        let is_paired = args.len() % 2 == 1;
        return Err(if is_paired {
            SECOND_FIELD
        } else {
            Error::Arity(command)
        });
    };
    let key = tx.key_to_overwrite(name, field)?;
    let is_new = value_to_replace(key, field)?.is_none();
    key.put(Data::Hash { field, value }, None)?;
    Ok(Reply::Integer(is_new.into()))
}

/// `HINCRBY key field increment`
pub(super) fn increment(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let field = args[1];
    let increment = integer(args[2])?;
    let key = tx.key_to_overwrite(args[0], field)?;
    let count = value_to_replace(key, field)?.map_or(Ok(0), |value| integer(&value));
    let count = count.map_err(|_| Error::invalid("hash value is not an integer"))?;
    let count = count.checked_add(increment);
    let count = count.ok_or(Error::invalid("increment or decrement would overflow"))?;
    let value = count.to_string();
    let value = value.as_bytes();
    key.put(Data::Hash { field, value }, None)?;
    Ok(Reply::Integer(count))
}
