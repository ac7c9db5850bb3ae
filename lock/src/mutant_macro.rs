//! The macro that injects a seeded bug. It expands to nothing in normal builds.

/// Injects a deliberate bug (a `mutant::Mutant`) for mutation tests. Compiled out unless `--cfg
/// evermind_mutants` is set.
///
/// - `mutant!(Bug)`: whether this process has the bug; `false` in other builds.
/// - `mutant!(Bug: let name = wrong)`: gives `name` another value.
/// - `mutant!(Bug: statements)`: what the bug does.
/// - `mutant!(Bug, one in 10: statements)`: what it does every tenth time.
#[cfg(not(evermind_mutants))]
#[macro_export]
macro_rules! mutant {
    ($bug:ident) => {
        false
    };
    ($bug:ident: $($wrong:tt)*) => {};
    ($bug:ident, one in $turns:literal: $($wrong:tt)*) => {};
}

/// Injects a deliberate bug for mutation tests: see [`mutant::Mutant`](crate::mutant::Mutant).
#[cfg(evermind_mutants)]
#[macro_export]
macro_rules! mutant {
    ($bug:ident) => {
        $crate::mutant::is($crate::mutant::Mutant::$bug)
    };
    ($bug:ident: let $name:ident = $wrong:expr) => {
        let $name = if $crate::mutant!($bug) { $wrong } else { $name };
    };
    ($bug:ident: $($wrong:tt)*) => {
        if $crate::mutant!($bug) {
            $($wrong)*
        }
    };
    ($bug:ident, one in $turns:literal: $($wrong:tt)*) => {
        if $crate::mutant::is_turn($crate::mutant::Mutant::$bug, $turns) {
            $($wrong)*
        }
    };
}
