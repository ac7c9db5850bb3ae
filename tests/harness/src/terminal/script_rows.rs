//! The rows without a terminal. `$RUN` is the prefix, and `say` prints the output that is compared.

use super::Play::Script;
use super::Row;

pub(super) const fn script(name: &'static str, text: &'static str) -> Row {
    Row {
        name,
        play: Script(text),
    }
}

pub(super) const ROWS: &[Row] = &[
    script(
        "SIGHUP ends it",
        "start $RUN sh -c \"$SLEEPER\"; ready pid; kill -HUP $run; wait $run; say rc=$?; fate $(cat pid)",
    ),
    script(
        "SIGINT ends it",
        "start $RUN sh -c \"$SLEEPER\"; ready pid; becomes $(cat pid) S; kill -INT $run; wait $run; say rc=$?; fate $(cat pid)",
    ),
    script(
        "SIGQUIT ends it",
        "ulimit -c 0; start $RUN sh -c \"$SLEEPER\"; ready pid; kill -QUIT $run; wait $run; say rc=$?; fate $(cat pid)",
    ),
    script(
        "SIGTERM ends it",
        "start $RUN sh -c \"$SLEEPER\"; ready pid; kill -TERM $run; wait $run; say rc=$?; fate $(cat pid)",
    ),
    script(
        "SIGUSR1 and SIGUSR2 end it",
        "for s in USR1 USR2; do rm -f pid; start $RUN sh -c \"$SLEEPER\"; ready pid; kill -$s $run; wait $run; say rc=$?; fate $(cat pid); done",
    ),
    script(
        "SIGALRM, SIGVTALRM and SIGPROF end it",
        "for s in ALRM VTALRM PROF; do rm -f pid; start $RUN sh -c \"$SLEEPER\"; ready pid; kill -$s $run; wait $run; say rc=$?; fate $(cat pid); done",
    ),
    script(
        "SIGXCPU, SIGXFSZ, SIGIO, SIGPWR end it",
        "ulimit -c 0; for s in XCPU XFSZ IO PWR; do rm -f pid; start $RUN sh -c \"$SLEEPER\"; ready pid; kill -$s $run; wait $run; say rc=$?; fate $(cat pid); done",
    ),
    script(
        "SIGABRT and SIGSEGV end it",
        "ulimit -c 0; for s in ABRT SEGV; do rm -f pid; start $RUN sh -c \"$SLEEPER\"; ready pid; kill -$s $run; wait $run; say rc=$?; fate $(cat pid); done",
    ),
    script(
        "SIGKILL ends it",
        "start $RUN sh -c \"$SLEEPER\"; ready pid; kill -KILL $run; wait $run; say rc=$?; fate $(cat pid)",
    ),
    script(
        "SIGWINCH, SIGURG and SIGCONT do not end it",
        "start $RUN sh -c 'echo $$ >pid; . ./lib.sh; ready go; exit 3'; ready pid; kill -WINCH $run; kill -URG $run; kill -CONT $run; sleep 0.1; echo 1 >go; wait $run; say rc=$?",
    ),
    script(
        "a signal that the command handles",
        "for s in HUP QUIT USR1 USR2 TERM WINCH; do rm -f pid; start $RUN bash -c \". ./lib.sh; trap 'say got $s; exit 9' $s; echo \\$\\$ >pid; while :; do nap; done\"; ready pid; kill -$s $run; wait $run; say rc=$?; done",
    ),
    script(
        "signals ignored by the launcher stay ignored",
        "trap '' HUP USR1 TERM; $RUN sh -c 'echo $$ >pid; . ./lib.sh; ready go; exit 3' & run=$!; ready pid; for s in HUP USR1 TERM INT; do kill -$s $run; done; sleep 0.1; echo 1 >go; wait $run; say rc=$?",
    ),
    script(
        "the command inherits which signals are ignored",
        "trap '' HUP USR2; $RUN grep SigIgn /proc/self/status >a; say $(cat a)",
    ),
    script(
        "the command inherits which signals are blocked",
        "env --block-signal=USR1,HUP $RUN grep SigBlk /proc/self/status >a; say $(cat a)",
    ),
    script(
        "nohup",
        "nohup $RUN sh -c 'echo $$ >pid; . ./lib.sh; ready go; exit 3' >/dev/null 2>&1 & run=$!; ready pid; kill -HUP $run; sleep 0.1; echo 1 >go; wait $run; say rc=$?",
    ),
    script(
        "exit codes",
        "for c in 0 1 7 75 126 255; do $RUN sh -c \"exit $c\"; say rc=$?; done; $RUN ./not-there; say rc=$?; : >plain; $RUN ./plain; say rc=$?",
    ),
    script(
        "the command dies of a signal",
        "ulimit -c 0; for s in TERM KILL INT PIPE; do $RUN sh -c \"kill -$s \\$\\$\"; say rc=$?; done",
    ),
    script(
        "SIGINT of the command alone ends the script",
        "bash -c '. ./lib.sh; trap - INT; $RUN sh -c \"kill -INT \\$\\$\"; say next'; say rc=$?",
    ),
    script(
        "the reader of stdout exits",
        "set -o pipefail; $RUN sh -c 'while :; do echo y; done' | head -n 1 >/dev/null; say rc=$?",
    ),
    script(
        "stdout that the command closes is closed for its reader",
        "mkfifo f; $RUN sh -c '. ./lib.sh; exec >&-; ready read' >f & cat f; echo 1 >read; wait; say rc=$?",
    ),
    script(
        "stdin reaches the command alone",
        "printf 'one\\ntwo\\n' | (  $RUN sh -c 'read a; echo @@$a'; read b; say $b )",
    ),
    script(
        "stdout and stderr that are closed or full",
        "$RUN true >&-; say rc=$?; $RUN true 2>&-; say rc=$?; $RUN true 2>/dev/full; say rc=$?; $RUN sh -c 'exit 4' >/dev/full 2>&1; say rc=$?",
    ),
    script(
        "open files, folder, umask and limits are handed down",
        "umask 027; ulimit -n 321; echo data >data; exec 9<data; $RUN sh -c '. ./lib.sh; read a <&9; say $a $(umask) $(ulimit -n); [ \"$PWD\" = \"$OLD\" ] || say pwd; ls /proc/self/fd | wc -l >fds'; sh -c 'ls /proc/self/fd | wc -l >fds2'; cmp fds fds2 && say no other files",
    ),
    script(
        "orphans are no zombies",
        "start $RUN sh -c 'i=0; while [ $i -lt 20 ]; do (true & ); i=$((i+1)); done; echo $$ >pid; . ./lib.sh; ready go'; ready pid; t=0; while n=0; for p in $(ps -e -o pid=,ppid=,stat= | awk '$3 ~ /^Z/ {print $2}'); do [ \"$(readlink /proc/$p/cwd)\" = \"$PWD\" ] && n=$((n+1)); done; [ $n -gt 0 ] && [ $t -lt 50 ]; do t=$((t+1)); sleep 0.1; done; say zombies=$n; echo 1 >go; wait $run; say rc=$?",
    ),
];
