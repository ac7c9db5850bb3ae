//! The commands on keys, as connections, scripts and `MULTI` blocks run them. Pure.

mod expiry;
mod hash;
mod string;

use evermind_api::Intent::{self, Acquire, Extend, Read, Release};
use evermind_lock::conditional::{Effect, TargetState};

use self::expiry::Time::{At, In};
use self::expiry::Unit::{Milliseconds, Seconds};
use crate::data::{self, Data};
use crate::error::{Error, quoted};
use crate::resp::{Reply, is};
use crate::transaction::Transaction;

type Args<'a> = &'a [&'a [u8]];
type Run = fn(&mut Transaction, Args<'_>) -> Result<Reply, Error>;

/// A command on keys.
pub(crate) struct Command {
    name: &'static str,
    /// The least and the greatest number of arguments.
    arity: (usize, usize),
    /// The command's purpose, for the case that it changes nothing.
    pub(crate) intent: Intent,
    run: Run,
}

const MANY: usize = usize::MAX;

const fn command(name: &'static str, arity: (usize, usize), intent: Intent, run: Run) -> Command {
    Command {
        name,
        arity,
        intent,
        run,
    }
}

#[rustfmt::skip]
static COMMANDS: &[Command] = &[
    command("get", (1, 1), Read, string::get),
    command("set", (2, MANY), Extend, string::set),
    command("del", (1, MANY), Release, delete),
    command("pexpire", (2, MANY), Extend, |tx, args| expiry::expire(tx, args, In(Milliseconds), "pexpire")),
    command("expire", (2, MANY), Extend, |tx, args| expiry::expire(tx, args, In(Seconds), "expire")),
    command("pexpireat", (2, MANY), Extend, |tx, args| expiry::expire(tx, args, At(Milliseconds), "pexpireat")),
    command("expireat", (2, MANY), Extend, |tx, args| expiry::expire(tx, args, At(Seconds), "expireat")),
    command("persist", (1, 1), Extend, expiry::persist),
    command("pttl", (1, 1), Read, |tx, args| expiry::remaining(tx, args, Milliseconds)),
    command("ttl", (1, 1), Read, |tx, args| expiry::remaining(tx, args, Seconds)),
    command("exists", (1, MANY), Read, exists),
    command("unlink", (1, MANY), Release, delete),
    command("delex", (1, MANY), Release, delete_ex),
    command("delifeq", (2, 2), Release, |tx, args| string::delete_if_equal(tx, args[0], args[1])),
    command("setnx", (2, 2), Acquire, string::set_if_all_free),
    command("msetnx", (2, MANY), Acquire, string::set_if_all_free),
    command("mset", (2, MANY), Extend, string::set_all),
    command("setex", (3, 3), Extend, |tx, args| string::set_ex(tx, args, Seconds, "setex")),
    command("psetex", (3, 3), Extend, |tx, args| string::set_ex(tx, args, Milliseconds, "psetex")),
    command("mget", (1, MANY), Read, string::get_all),
    command("getrange", (3, 3), Read, string::get_range),
    command("strlen", (1, 1), Read, string::length),
    command("getex", (1, MANY), Extend, string::get_ex),
    command("getdel", (1, 1), Release, string::get_and_delete),
    command("getset", (2, 2), Extend, |tx, args| string::set(tx, &[args[0], args[1], b"GET"])),
    command("type", (1, 1), Read, type_of),
    command("hexists", (2, 2), Read, hash::exists),
    command("hget", (2, 2), Read, hash::get),
    command("hset", (3, MANY), Extend, |tx, args| hash::set(tx, args, "hset")),
    command("hmset", (3, MANY), Extend, |tx, args| hash::set(tx, args, "hmset").map(|_| Reply::OK)),
    command("hsetnx", (3, 3), Acquire, hash::set_if_absent),
    command("hdel", (2, MANY), Release, hash::delete),
    command("hmget", (2, MANY), Read, hash::get_several),
    command("hlen", (1, 1), Read, hash::length),
    command("hkeys", (1, 1), Read, |tx, args| hash::list(tx, args, |(field, _)| field)),
    command("hvals", (1, 1), Read, |tx, args| hash::list(tx, args, |(_, value)| value)),
    command("hgetall", (1, 1), Read, hash::get_all),
    command("hincrby", (3, 3), Extend, hash::increment),
    command("evermind.token", (2, 2), Read, token),
    // Each node wakes Redisson's waiters itself, and nobody can subscribe to another library's channel.
    command("publish", (2, 2), Read, |_, _| Ok(Reply::Integer(0))),
    command("time", (0, 0), Read, time),
];

impl Command {
    /// Returns the command `name`, if it accepts that many arguments.
    pub(crate) fn find(name: &[u8], arg_count: usize) -> Result<&'static Self, Error> {
        let command = COMMANDS.iter().find(|command| is(name, command.name));
        let command = command.ok_or_else(|| Error::UnknownCommand(quoted(name)))?;
        let (least, most) = command.arity;
        if !(least..=most).contains(&arg_count) {
            return Err(Error::Arity(command.name));
        }
        Ok(command)
    }

    /// Runs the command with as many arguments as [`Self::find`] has accepted. After an error that
    /// is no [refusal](Error::is_refusal), the transaction has no new writes.
    pub(crate) fn run(&self, tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
        (self.run)(tx, args)
    }
}

fn exists(tx: &mut Transaction, names: Args<'_>) -> Result<Reply, Error> {
    let mut count = 0;
    for name in names {
        count += i64::from(tx.key(name)?.exists());
    }
    Ok(Reply::Integer(count))
}

fn delete(tx: &mut Transaction, names: Args<'_>) -> Result<Reply, Error> {
    let mut count = 0;
    for name in names {
        count += i64::from(tx.key(name)?.delete());
    }
    Ok(Reply::Integer(count))
}

/// `TYPE key`. As for `GET`, a lock of the HTTP API is a string.
fn type_of(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let key = tx.key(args[0])?;
    Ok(Reply::status(
        match key.value().as_ref().map(Data::decode) {
            Some(Data::Hash { .. }) => "hash",
            _ if key.exists() => "string",
            _ => "none",
        },
    ))
}

/// `DELEX key [IFEQ value]`
fn delete_ex(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    match args {
        [_] => delete(tx, args),
        [name, condition, old] if is(condition, "IFEQ") => string::delete_if_equal(tx, name, old)
            .map_err(|error| match error {
                Error::WrongType => {
                    Error::invalid("Key should be of string type if conditions are specified")
                }
                error => error,
            }),
        [_, _, _] => Err(Error::NotALock("DELEX takes only the condition IFEQ")),
        _ => Err(Error::Arity("delex")),
    }
}

/// `EVERMIND.TOKEN key value`
fn token(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let key = tx.key(args[0])?;
    let Some(value) = key
        .value()
        .filter(|value| Data::decode(value).holder() == args[1])
    else {
        return Ok(Reply::Null);
    };
    if data::is_replaced(&value) {
        return Err(Error::invalid(
            "the value of this grant was replaced, so its token does not fence; release the lock, and acquire it again",
        ));
    }
    let is_new = matches!(key.effect(), Effect::Create { .. });
    match key.found() {
        TargetState::Stored { fencing_token, .. } if !is_new => {
            Ok(Reply::Integer(fencing_token.cast_signed()))
        }
        _ => Err(Error::NotALock(
            "a new grant has no token yet; send EVERMIND.TOKEN after the script or the transaction",
        )),
    }
}

/// `TIME`. A lock that keeps a deadline in its value would have two holders if the clocks of two nodes
/// differed.
fn time(_: &mut Transaction, _: Args<'_>) -> Result<Reply, Error> {
    Err(Error::NotALock(
        "the nodes have no common TIME; give the key an expiry, and read its PTTL",
    ))
}
