//! The rows at an interactive terminal. `$RUN` is the prefix, and `say` prints the output that is
//! compared.
//!
//! A command that counts signals exits one second after the first one. A command that handles a
//! signal or is stopped must not start processes: a shell that forks can lose the signal, or never
//! get into the state `T`.

use super::Play::Terminal;
use super::Row;
use super::Step::{Elsewhere, HangUp, Key, Resize, See, State, Type};

pub(super) const CTRL_C: u8 = 0x03;
const CTRL_D: u8 = 0x04;
const CTRL_Q: u8 = 0x11;
const CTRL_S: u8 = 0x13;
pub(super) const CTRL_Z: u8 = 0x1a;
const CTRL_BACKSLASH: u8 = 0x1c;

pub(super) const fn terminal(name: &'static str, steps: &'static [super::Step]) -> Row {
    Row {
        name,
        play: Terminal(steps),
    }
}

pub(super) const ROWS: &[Row] = &[
    terminal(
        "Ctrl-C at the prompt",
        &[
            Type("$RUN sh -c \"$SLEEPER\"; say rc=$?"),
            State('S'),
            Key(CTRL_C),
            Type("say rc=$?"),
            Type("say back"),
            See("back"),
            State('-'),
        ],
    ),
    terminal(
        "Ctrl-C in a script: its next step does not run",
        &[
            Type("printf '. ./lib.sh\n$RUN sh -c \"$SLEEPER\"\nsay next step\n' >deploy"),
            Type("bash ./deploy"),
            State('S'),
            Key(CTRL_C),
            Type("say rc=$?"),
            See("rc=130"),
        ],
    ),
    terminal(
        "Ctrl-C in a loop at the prompt ends the loop",
        &[
            Type("for i in 1 2 3; do say turn $i; $RUN sh -c \"$SLEEPER\"; done"),
            State('S'),
            Key(CTRL_C),
            Type("say rc=$?"),
            See("rc=130"),
        ],
    ),
    terminal(
        "Ctrl-C in a list: what follows && does not run",
        &[
            Type("$RUN sh -c \"$SLEEPER\" && say next"),
            State('S'),
            Key(CTRL_C),
            Type("say rc=$?"),
            See("rc=130"),
        ],
    ),
    terminal(
        "Ctrl-C that the command handles: the script continues",
        &[
            Type("printf '. ./lib.sh\n$RUN bash ./sub; say next step $?\n' >deploy"),
            Type(
                "printf '. ./lib.sh\ntrap \"say trap; exit 5\" INT; echo $$ >pid; while :; do nap; done\n' >sub",
            ),
            Type("bash ./deploy"),
            State('S'),
            Key(CTRL_C),
            Type("say back"),
            See("back"),
        ],
    ),
    terminal(
        "Ctrl-C arrives once",
        &[
            Type(
                "printf '. ./lib.sh\nn=0; trap \"n=\\$((n+1))\" INT; echo $$ >pid; i=0; while [ $i -lt 20 ]; do nap; [ $n = 0 ] || i=$((i+1)); done; say n=$n\n' >sub",
            ),
            Type("$RUN bash ./sub"),
            State('S'),
            Key(CTRL_C),
            See("n=1"),
            Type("say rc=$?"),
            See("rc=0"),
        ],
    ),
    terminal(
        "Ctrl-C that the command ignores",
        &[
            Type(
                "$RUN sh -c 'trap \"\" INT; . ./lib.sh; echo $$ >pid; ready go; say on; exit 3'; say rc=$?",
            ),
            State('S'),
            Key(CTRL_C),
            Elsewhere("echo 1 >go"),
            See("on"),
            See("rc=3"),
        ],
    ),
    terminal(
        "Ctrl-C twice, the second ends it",
        &[
            Type(
                "printf '. ./lib.sh\ntrap \"trap - INT; say first\" INT; echo $$ >pid; while :; do nap; done\n' >sub",
            ),
            Type("$RUN bash ./sub"),
            State('S'),
            Key(CTRL_C),
            See("first"),
            State('S'),
            Key(CTRL_C),
            State('-'),
            Type("say rc=$?"),
            See("rc=130"),
        ],
    ),
    terminal(
        "Ctrl-\\",
        &[
            Type("ulimit -c 0; $RUN sh -c \"$SLEEPER\"; say rc=$?"),
            State('S'),
            Key(CTRL_BACKSLASH),
            See("rc=131"),
        ],
    ),
    terminal(
        "Ctrl-Z, then fg",
        &[
            Type("$RUN sh -c \"$SLEEPER\"; say rc=$?"),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            See("rc=148"),
            Type("fg; say rc=$?"),
            State('S'),
            Key(CTRL_C),
            Type("say rc=$?"),
            See("rc=130"),
        ],
    ),
    terminal(
        "Ctrl-Z, then bg",
        &[
            Type("mkfifo go; $RUN sh -c 'echo $$ >pid; read line <go; exit 6'"),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            Type("say back"),
            See("back"),
            Type("bg; wait %1; say rc=$?"),
            State('S'),
            Elsewhere("echo 1 >go"),
            See("rc=6"),
        ],
    ),
    terminal(
        "Ctrl-Z in a script stops the script",
        &[
            Type("printf '. ./lib.sh\n$RUN sh -c \"$SLEEPER\"\nsay next step\n' >deploy"),
            Type("bash ./deploy"),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            Type("say rc=$?"),
            See("rc=148"),
            Type("fg"),
            State('S'),
            Key(CTRL_C),
            Type("say rc=$?"),
            See("rc=130"),
        ],
    ),
    terminal(
        "Ctrl-Z in a pipeline",
        &[
            Type("$RUN sh -c \"$SLEEPER\" | cat"),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            Type("say rc=$?"),
            See("rc=148"),
            Type("kill -KILL %1; say back"),
            See("back"),
        ],
    ),
    terminal(
        "Ctrl-Z without stdin",
        &[
            Type("$RUN sh -c \"$SLEEPER\" </dev/null"),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            Type("say rc=$?"),
            See("rc=148"),
        ],
    ),
    terminal(
        "Ctrl-Z that the command ignores",
        &[
            Type(
                "$RUN sh -c 'trap \"\" TSTP; . ./lib.sh; echo $$ >pid; ready go; say on; exit 3'; say rc=$?",
            ),
            State('S'),
            Key(CTRL_Z),
            Elsewhere("echo 1 >go"),
            See("on"),
            See("rc=3"),
        ],
    ),
    terminal(
        "Ctrl-Z that the command handles first",
        &[
            Type(
                "printf '. ./lib.sh\ntrap \"say saves; kill -STOP $$\" TSTP; trap \"say goes on; exit 4\" CONT; echo $$ >pid; while :; do nap; done\n' >sub",
            ),
            Type("$RUN bash ./sub; say rc=$?"),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            See("saves"),
            See("rc=147"),
            Type("fg; say rc=$?"),
            See("goes on"),
            See("rc=4"),
        ],
    ),
    terminal(
        "Ctrl-Z, then kill %1",
        &[
            Type("$RUN sh -c \"$SLEEPER\""),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            Type("kill %1"),
            State('-'),
            Type("say back"),
            See("back"),
        ],
    ),
    terminal(
        "Ctrl-Z without a shell that could continue it",
        &[
            Type(
                "mkfifo go; exec $RUN sh -c 'echo $$ >pid; . ./lib.sh; read line <go; say on; sleep 1'",
            ),
            State('S'),
            Key(CTRL_Z),
            Elsewhere("echo 1 >go"),
            See("on"),
        ],
    ),
    terminal(
        "the command stops itself",
        &[
            Type("$RUN sh -c 'echo $$ >pid; kill -STOP $$; exit 4'; say rc=$?"),
            State('T'),
            See("rc=147"),
            Type("fg; say rc=$?"),
            See("rc=4"),
        ],
    ),
    terminal(
        "kill -STOP and -CONT by another process",
        &[
            Type(
                "mkfifo go; $RUN sh -c 'echo $$ >pid; read line <go; exit 4' & jobs -p >run.pid; wait; say rc=$?",
            ),
            State('S'),
            Elsewhere("ready run.pid; kill -TSTP $(cat run.pid)"),
            State('T'),
            Elsewhere("becomes $(cat run.pid) T && kill -CONT $(cat run.pid)"),
            State('S'),
            Elsewhere("echo 1 >go"),
            See("rc=0"),
        ],
    ),
    // Ctrl-S delays the wrapper's message by 100 ms, between its decision to stop and the stop.
    terminal(
        "SIGCONT arrives before the wrapper has stopped",
        &[
            Type("$RUN sh -c \"$SLEEPER\" & echo $! >run.pid"),
            State('S'),
            Elsewhere("ready run.pid"),
            Key(CTRL_S),
            Elsewhere("read run <run.pid; kill -TSTP $run; nap; nap; kill -CONT $run; sleep 0.2"),
            Key(CTRL_Q),
            State('S'),
        ],
    ),
    terminal(
        "the command resumes before the wrapper has stopped",
        &[
            Type("$RUN sh -c \"$SLEEPER\" &"),
            State('S'),
            Key(CTRL_S),
            Elsewhere("read pid <pid; kill -STOP $pid; nap; kill -CONT $pid; sleep 0.2"),
            Key(CTRL_Q),
            Type("sleep 0.1; becomes $! S; say runs"),
            See("runs"),
        ],
    ),
    terminal(
        "the command dies before the wrapper has stopped",
        &[
            Type("$RUN sh -c \"$SLEEPER\" &"),
            State('S'),
            Key(CTRL_S),
            Elsewhere("read pid <pid; kill -STOP $pid; nap; kill -KILL $pid"),
            Key(CTRL_Q),
            Type("fate $!"),
            See("the command is gone"),
        ],
    ),
    terminal(
        "a second SIGCONT cancels a stop of the wrapper",
        &[
            Type("$RUN sh -c \"$SLEEPER\" &"),
            State('S'),
            Type("echo $! >run.pid"),
            Elsewhere(
                "ready run.pid; read run <run.pid; for s in CONT TSTP CONT; do kill -$s $run; read -t 0.005 <>never; done; sleep 0.3",
            ),
            State('S'),
        ],
    ),
    terminal(
        "a prompt on /dev/tty while stdin is a pipe",
        &[
            Type(
                "echo data | $RUN sh -c '. ./lib.sh; cat >/dev/null; say password; read a </dev/tty; say got $a'; say rc=$?",
            ),
            See("password"),
            Type("secret"),
            See("got secret"),
            See("rc=0"),
        ],
    ),
    terminal(
        "a line from the terminal's stdin",
        &[
            Type("$RUN sh -c '. ./lib.sh; say asks; read a; say got $a'; say rc=$?"),
            See("asks"),
            Type("answer"),
            See("got answer"),
            See("rc=0"),
        ],
    ),
    terminal(
        "Ctrl-D is the end of input",
        &[
            Type("$RUN sh -c '. ./lib.sh; say asks; cat; exit 5'; say rc=$?"),
            See("asks"),
            Key(CTRL_D),
            See("rc=5"),
        ],
    ),
    terminal(
        "reading the terminal in the background stops it, fg continues",
        &[
            Type("$RUN sh -c 'echo $$ >pid; . ./lib.sh; read a; say got $a; exit 5' &"),
            State('T'),
            Type("stopped; fg; say rc=$?"),
            State('S'),
            Type("answer"),
            See("got answer"),
            See("rc=5"),
        ],
    ),
    terminal(
        "the reader of a pipeline has the terminal",
        &[
            Type(
                "$RUN sh -c 'sleep 0.3; echo data' | sh -c '. ./lib.sh; cat >/dev/null; say asks; read a </dev/tty; say got $a'; say rc=$?",
            ),
            See("asks"),
            Type("q"),
            See("got q"),
            See("rc=0"),
        ],
    ),
    terminal(
        "stty tostop: a background write stops it, fg continues",
        &[
            Type("stty tostop; $RUN sh -c 'echo $$ >pid; . ./lib.sh; say writes; exit 5' &"),
            State('T'),
            Type("stopped; stty -tostop; fg; say rc=$?"),
            See("writes"),
            See("rc=5"),
        ],
    ),
    terminal(
        "a change of the window size arrives once",
        &[
            Type(
                "printf '. ./lib.sh\nn=0; trap \"n=\\$((n+1))\" WINCH; echo $$ >pid; i=0; while [ $i -lt 20 ]; do nap; [ $n = 0 ] || i=$((i+1)); done; say n=$n\n' >sub",
            ),
            Type("$RUN bash ./sub; say rc=$?"),
            State('S'),
            Resize,
            See("rc=0"),
        ],
    ),
    terminal(
        "closing the terminal ends the command",
        &[
            Type("$RUN sh -c \"$SLEEPER\""),
            State('S'),
            HangUp,
            State('-'),
        ],
    ),
    terminal(
        "nohup: the command survives closing the terminal",
        &[
            Type("nohup $RUN sh -c \"$SLEEPER\" >/dev/null 2>&1 </dev/null &"),
            State('S'),
            HangUp,
            State('S'),
        ],
    ),
    terminal(
        "an interactive shell with its own jobs",
        &[
            Type("$RUN bash --norc --noprofile --noediting -i; say rc=$?"),
            Type(". ./lib.sh; say inside"),
            See("inside"),
            Type("sh -c \"$SLEEPER\""),
            State('S'),
            Key(CTRL_Z),
            State('T'),
            Type("say inner=$?"),
            See("inner=148"),
            Type("kill -KILL %1; exit 3"),
            Type("exit 3"),
            See("rc=3"),
        ],
    ),
    terminal(
        "kill %1 arrives once",
        &[
            Type(
                "printf '. ./lib.sh\nn=0; trap \"n=\\$((n+1))\" TERM; echo $$ >pid; i=0; while [ $i -lt 20 ]; do nap; [ $n = 0 ] || i=$((i+1)); done; say n=$n\n' >sub",
            ),
            Type("$RUN bash ./sub &"),
            State('S'),
            Type("kill %1; wait %1; wait %1; say back"),
            See("back"),
        ],
    ),
    terminal(
        "group, session and terminal are the caller's",
        &[
            Type(
                "sh -c 'echo \"$(ps -o sid=,tty= $$)\" >mine; ps -o pgid= $$ >group; echo $$ >caller; . ./lib.sh; $RUN sh -c \"ps -o sid=,tty= \\$\\$ >its; ps -o pgid= \\$\\$ >its-group\"; cmp mine its && say same; cmp group its-group && say same group; exit 0'; say rc=$?",
            ),
            See("rc=0"),
        ],
    ),
];
