//! The rows of the fault matrix. Their numbers never change: reports refer to them.

mod deployments;
mod machines;
mod processes;

use std::sync::LazyLock;

use crate::context::Context;
use crate::setup::Setup;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Row {
    pub(crate) number: u32,
    pub(crate) fault: &'static str,
    pub(crate) setup: Setup,
    pub(crate) inject: fn(&Context<'_>),
}

/// A row that another command runs, because it needs more nodes, an older version or certificates.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Elsewhere {
    pub(crate) number: u32,
    pub(crate) fault: &'static str,
    pub(crate) command: &'static str,
}

const DEFAULT: Setup = Setup::DEFAULT;
/// Some deployments have no TLS, so some rows have none.
const PLAIN: Setup = Setup {
    tls: false,
    ..DEFAULT
};

pub(crate) static ROWS: LazyLock<Vec<Row>> =
    LazyLock::new(|| [processes::ROWS, machines::ROWS, deployments::ROWS].concat());

pub(crate) const ELSEWHERE: &[Elsewhere] = &[
    Elsewhere {
        number: 35,
        fault: "grow 3 -> 5 -> 3 under load",
        command: "cargo test --release -p evermind --test scenarios members::grow",
    },
    Elsewhere {
        number: 41,
        fault: "upgrade N-1 <-> N",
        command: "just upgrade",
    },
    Elsewhere {
        number: 42,
        fault: "forged peers",
        command: "cargo nextest run --test e2e tls::",
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_least_half_of_the_rows_use_tls_also_in_ci() {
        for is_ci in [false, true] {
            let rows = ROWS
                .iter()
                .filter(|row| !is_ci || row.setup.ci_seconds.is_some());
            let with_tls = rows.clone().filter(|row| row.setup.tls).count();
            assert!(2 * with_tls >= rows.count());
        }
    }

    #[test]
    fn row_numbers_are_unique() {
        let mut seen = std::collections::BTreeSet::new();
        let here = ROWS.iter().map(|row| row.number);
        for number in here.chain(ELSEWHERE.iter().map(|row| row.number)) {
            assert!(seen.insert(number), "row {number}");
        }
    }
}
