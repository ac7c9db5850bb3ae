//! Help texts that several subcommands share.

/// The exit codes in `evermind lock --help`.
pub(crate) const LOCK_TABLE: &str = "\
Exit codes:
  0    success
  1    any other error
  2    invalid arguments
  3    the lock is not held, or not by this uuid; the session has expired or was closed
  69   no node is reachable, there is no leader, or the outcome is unknown
  75   not acquired: the wait timed out or was evicted, or a limit was reached;
       run: only that the lock is held or frozen
  76   run: the lock or session was lost while the command ran; the command was terminated
  77   the API key or its licence was rejected, or the licence's quota is used up
  126  run: the command cannot be executed
  127  run: command not found
  else run: the command's own exit code, or 128 + the signal that killed it";

/// The exit codes in `evermind freeze --help`.
pub(crate) const FREEZE_TABLE: &str = "\
Exit codes:
  0    success
  1    any other error
  2    invalid arguments
  3    remove: this key or prefix has no freeze of its own
  69   no node is reachable, there is no leader, or the outcome is unknown
  75   add: nothing was changed, because there already is a freeze, no member of
       the pool is free, or a limit was reached
  76   add --wait: the freeze ended during the wait
  77   the API key or the admin token was rejected
  124  add --wait: the freeze stays in place, but a holder may still be running";

/// The exit codes of `lock run`, `elect` and `session run`.
pub(crate) const RUN_TABLE: &str = "\
Exit codes:
  1    any other error, or background processes were terminated after --linger
  2    invalid arguments
  3    the session has expired or was closed
  69   the cluster is unavailable, a limit was reached, or the lock was left held
  75   the lock is held or frozen; the command did not run
  76   the lock or session was lost while the command ran; the command was terminated
  77   the API key or its licence was rejected, or the licence's quota is used up
  126  the command cannot be executed
  127  command not found
  else the command's own exit code, or 128 + the signal that killed it";

/// The exit codes in `evermind keys --help` and `evermind licences --help`.
pub(crate) const KEYS_TABLE: &str = "\
Exit codes:
  0    success
  1    any other error
  2    invalid arguments, including a mistyped key
  3    no such licence or API key
  69   no node is reachable, there is no leader, or the outcome is unknown
  75   too many requests, or a limit was reached
  77   the licence key or the admin token was rejected";
