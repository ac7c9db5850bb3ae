//! One sandboxed Lua state. `sandbox.lua` builds the globals of its scripts.

use std::collections::BTreeMap;

use evermind_api::SCRIPT_BYTES_MAX;
use mlua::chunk::ChunkMode;
use mlua::{Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Value, VmState};

use super::budget::{Budget, INSTRUCTIONS_PER_CHECK};
use super::{Script, Sha1, concat, convert};
use crate::commands::Command;
use crate::error::Error;
use crate::names;
use crate::resp::{Reply, WORDS_MAX, is};
use crate::transaction::Transaction;

/// Maximum memory of an interpreter, in bytes.
const MEMORY_BYTES_MAX: usize = 512 * 1024;
/// An interpreter that uses more after a run is dropped, so that each run has the rest.
const IDLE_MEMORY_BYTES_MAX: usize = 192 * 1024;
/// Maximum compiled scripts that an interpreter keeps.
const COMPILED_MAX: usize = 32;

/// Precedes each source, on its first line. As locals, these cannot carry state to the next call.
const PARAMETERS: &[u8] = b"local _ENV, KEYS, ARGV, _CONCAT = ...; ";

pub(crate) struct Interpreter {
    lua: Lua,
    /// The function that `sandbox.lua` returns.
    run: Function,
    compiled: BTreeMap<Sha1, Function>,
}

/// The state of the current run, for the callbacks.
struct Running {
    tx: Transaction,
    budget: Budget,
    refusal: Option<Error>,
}

impl Interpreter {
    pub(crate) fn new() -> Self {
        Self::build().expect("the sandbox is valid, and is built without a limit")
    }

    fn build() -> mlua::Result<Self> {
        let libraries = StdLib::MATH | StdLib::STRING | StdLib::TABLE;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        let execute = lua.create_function(execute)?;
        let refuse = lua.create_function(|lua, reason: mlua::LuaString| {
            let reason = reason.to_string_lossy();
            in_run(lua, |_| Err::<(), _>(Error::ScriptRefused(reason)))
        })?;
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name("@sandbox");
        let run = sandbox.call((execute, refuse, WORDS_MAX))?;
        // Some functions of mlua panic if its stack of references cannot grow at the memory limit.
        // That stack never shrinks, so grow it now.
        let references = (0..WORDS_MAX + 4 * COMPILED_MAX).map(|_| lua.create_string(""));
        drop(references.collect::<mlua::Result<Vec<_>>>()?);
        let triggers = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK);
        lua.set_global_hook(triggers, |lua, _| {
            in_run(lua, |running| running.budget.spend()).map(|()| VmState::Continue)
        })?;
        lua.set_memory_limit(MEMORY_BYTES_MAX)?;
        Ok(Self {
            lua,
            run,
            compiled: BTreeMap::new(),
        })
    }

    pub(super) fn is_reusable(&self) -> bool {
        self.lua.used_memory() <= IDLE_MEMORY_BYTES_MAX
    }

    /// Compiles a script, unless that has been done. Lua's parser refuses more than 200 levels.
    pub(crate) fn compile(&mut self, script: &Script) -> Result<Function, Error> {
        if let Some(function) = self.compiled.get(&script.sha1) {
            return Ok(function.clone());
        }
        if script.source.len() > SCRIPT_BYTES_MAX {
            let reason = format!("its source has more than {SCRIPT_BYTES_MAX} bytes");
            return Err(Error::ScriptRefused(reason));
        }
        let chunk = self
            .lua
            .load([PARAMETERS, &concat::rewrite(&script.source)].concat());
        let chunk = chunk.set_name("@user_script").set_mode(ChunkMode::Text);
        let function = chunk.into_function().map_err(|error| match error {
            // The parser reports this as an overflow of the C stack.
            mlua::Error::RuntimeError(_) => {
                Error::ScriptRefused("it does not compile: it is nested too deeply".into())
            }
            error => refusal_of(error),
        })?;
        if self.compiled.len() == COMPILED_MAX {
            self.compiled.clear();
        }
        self.compiled.insert(script.sha1, function.clone());
        Ok(function)
    }

    /// Runs a script in `tx`, and returns `tx` with the reply.
    pub(crate) fn run(
        &mut self,
        script: &Script,
        keys: &[Vec<u8>],
        args: &[Vec<u8>],
        tx: Transaction,
    ) -> (Transaction, Result<Reply, Error>) {
        self.lua.set_app_data(Running {
            tx,
            budget: Budget::new(),
            refusal: None,
        });
        let reply = self.call(script, keys, args);
        let Running { tx, refusal, .. } = self.lua.remove_app_data().expect("it was set above");
        (tx, refusal.map_or(reply, Err))
    }

    fn call(
        &mut self,
        script: &Script,
        keys: &[Vec<u8>],
        args: &[Vec<u8>],
    ) -> Result<Reply, Error> {
        let function = self.compile(script)?;
        let list = |words: &[Vec<u8>]| {
            let words = words
                .iter()
                .map(|word| mlua::LuaString::wrap(word.as_slice()));
            self.lua.create_sequence_from(words).map_err(refusal_of)
        };
        let result = self.run.call((function, list(keys)?, list(args)?));
        match result.map_err(refusal_of)? {
            (false, Value::String(message)) => {
                let message = message.to_string_lossy();
                Err(Error::Script(format!(
                    "{message} script: {}",
                    script.name()
                )))
            }
            (_, value) => convert::to_reply(&value),
        }
    }
}

fn refusal_of(error: mlua::Error) -> Error {
    Error::ScriptRefused(match error {
        mlua::Error::SyntaxError { mut message, .. } => {
            message.truncate(message.floor_char_boundary(256));
            format!("it does not compile: {message}")
        }
        // The callbacks have noted every other cause.
        _ => format!("it needs more than {MEMORY_BYTES_MAX} bytes of memory"),
    })
}

/// Calls `work` with the current run. Its error ends the script, and becomes the reply.
fn in_run<T>(lua: &Lua, work: impl FnOnce(&mut Running) -> Result<T, Error>) -> mlua::Result<T> {
    let stop = || mlua::Error::runtime("the script was refused");
    let mut running = lua.app_data_mut::<Running>().ok_or_else(stop)?;
    work(&mut running).map_err(|refusal| {
        running.refusal.get_or_insert(refusal);
        stop()
    })
}

/// `redis.pcall`
#[allow(clippy::needless_pass_by_value, reason = "mlua's signature")]
fn execute(lua: &Lua, values: MultiValue) -> mlua::Result<Value> {
    let reply = in_run(lua, |running| {
        run_command(&mut running.tx, &values).or_else(Reply::unless_refused)
    })?;
    convert::to_lua(lua, reply)
}

fn run_command(tx: &mut Transaction, values: &MultiValue) -> Result<Reply, Error> {
    let words = convert::words(values)?;
    let words: Vec<_> = words.iter().map(Vec::as_slice).collect();
    match words.as_slice() {
        [] => Err(Error::invalid(
            "Please specify at least one argument for this redis lib call",
        )),
        // As in Redis, the database changes only for this script.
        [name, args @ ..] if is(name, "SELECT") => {
            let [number] = args else {
                return Err(Error::Arity("select"));
            };
            tx.database = names::database(number)?;
            Ok(Reply::OK)
        }
        [name, args @ ..] => match Command::find(name, args.len()) {
            // Redisson takes "ERR unknown command" for a server without `EVALSHA_RO`, and then
            // repeats the script for ever.
            Err(Error::UnknownCommand(name)) => Err(Error::ScriptRefused(format!(
                "it calls '{name}', but Evermind serves only locks; keep other data in Redis"
            ))),
            command => command?.run(tx, args),
        },
    }
}
