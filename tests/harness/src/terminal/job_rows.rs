//! Shell jobs that are compared with flock(1). `$RUN` is the prefix, and `say` prints the output
//! that is compared.
//!
//! `flock` exits with its command, and background processes keep its lock. So a row reads their
//! results as the next holder of the lock, with `next`. `flock` forwards no signals, so a row
//! signals the process group or the command.

use super::Row;
use super::Step::{Elsewhere, Key, See, State, Type};
use super::script_rows::script;
use super::terminal_rows::{CTRL_C, CTRL_Z, terminal};

pub(super) const ROWS: &[Row] = &[
    script(
        "a filter in a pipeline",
        "say $(seq 50000 | $RUN sh -c 'sort -rn | gzip' | gunzip | cksum)",
    ),
    script(
        "pipefail reports a broken pipe",
        "job 'set -o pipefail; yes | head -n 1'",
    ),
    script(
        "stdout and stderr stay apart, and nothing is added",
        "$RUN sh -c 'echo a; (sleep 0.1; echo b >&2) &' >o 2>e; next grep . o e",
    ),
    script(
        "an archive through a process substitution",
        "job 'seq 5000 > >(sleep 0.1; gzip >a.gz)'; next sh -c 'gunzip <a.gz | cksum'",
    ),
    script(
        "a slow filter for the log",
        "job 'exec > >(while read l; do nap; echo $l; done >out); seq 4'; next cat out",
    ),
    script(
        "tee feeds two readers",
        "job 'seq 9 | tee >(nap; wc -l >a) >(nap; tail -n 1 >b)'; next cat a b",
    ),
    script(
        "a named pipe with a background reader",
        "mkfifo f; job '{ nap; tac; } <f >out & seq 3 >f'; next cat out",
    ),
    script(
        "a coprocess",
        "job 'coproc cat; echo hello >&${COPROC[1]}; read a <&${COPROC[0]}; say $a'",
    ),
    script(
        "a command substitution gets late output",
        "say $($RUN sh -c 'echo first; (sleep 0.1; echo last) &')",
    ),
    script(
        "parallel children that are waited for",
        "job 'for i in 1 2 3; do (nap; exit $i) & p+=($!); done; \
         for i in ${p[@]}; do wait $i; say $?; done'",
    ),
    script(
        "a background child outlasts a failed command",
        "job '(nap; nap; echo late >out) & exit 3'; next cat out",
    ),
    script(
        "a background child under nohup",
        "job 'nohup sh -c \"sleep 0.1; echo late\" >out 2>&1 & disown'; next cat out",
    ),
    script(
        "a chain of orphans",
        "job 'f() { if (($1)); then f $(($1 - 1)) & else echo end >out; fi; }; f 50'; next cat out",
    ),
    script(
        "a daemon that closes its files keeps running",
        "export SLEEPER; job 'setsid sh -c \"$SLEEPER\" 3<&- & ready pid; true'; \
         becomes $(cat pid) S && say alive",
    ),
    script("timeout ends a step", "job 'timeout 0.05 sleep 200'"),
    script(
        "traps for ERR and EXIT",
        "job 'set -e; trap \"say err\" ERR; trap \"say exit\" EXIT; (exit 4); say unreachable'",
    ),
    script(
        "an EXIT trap kills a helper",
        "job 'sh -c \"echo \\$\\$ >pid; exec sleep 200\" & ready pid; trap \"kill $!\" EXIT'; \
         fate $(cat pid)",
    ),
    script(
        "an EXIT trap starts a clean-up in the background",
        "job 'trap \"(nap; echo clean >out) &\" EXIT'; next cat out",
    ),
    script(
        "SIGTERM to the command runs its trap",
        "job tool & ready pid; kill $(cat pid); wait; next cat out",
    ),
    script(
        "SIGTERM to the group lets a script's tool clean up",
        "setsid $RUN bash -c '. ./lib.sh; (tool); say unreachable' & \
         ready pid; kill -- -$!; wait $!; say rc=$?; next cat out",
    ),
    script(
        "a real-time signal kills the command",
        "job 'kill -RTMIN $$'",
    ),
    script(
        "SIGCHLD is ignored and blocked",
        "env --ignore-signal=CHLD --block-signal=CHLD $RUN sh -c 'exit 7'; say rc=$?",
    ),
    script(
        "all signals are ignored and blocked",
        "env --ignore-signal --block-signal $RUN sh -c 'exit 7'; say rc=$?",
    ),
    terminal(
        "a prompt with changed terminal settings",
        &[
            Type("job 'stty -icanon; say asks; read a; stty icanon; say got $a'"),
            See("asks"),
            Type("yes"),
            See("rc=0"),
        ],
    ),
    terminal(
        "a script reads the terminal after its job",
        &[
            Type("(job 'say asks; read a; say got $a'; read b; say got $b)"),
            See("asks"),
            Type("one"),
            See("rc=0"),
            Type("two"),
            See("got two"),
        ],
    ),
    terminal(
        "Ctrl-C runs a trap once",
        &[
            Type("$RUN bash -c '. ./lib.sh; tool'"),
            State('S'),
            Key(CTRL_C),
            Type("next cat out"),
            See("signal clean"),
        ],
    ),
    terminal(
        "Ctrl-Z and fg for a job with a pipeline",
        &[
            Type("mkfifo go; echo 'read a; echo $$ >pid; read a <go; echo @@$a' >sub"),
            Type("$RUN bash -c 'echo | sh sub'; say rc=$?"),
            State('S'),
            Key(CTRL_Z),
            See("rc=148"),
            Type("fg; say rc=$?"),
            Elsewhere("echo resumed >go"),
            See("rc=0"),
        ],
    ),
];
