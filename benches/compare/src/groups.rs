//! Groups the rows that share servers, and varies their order between rounds.

use std::path::PathBuf;

use anyhow::Result;

use crate::systems::Kind;

/// Rows that are measured on the same servers.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Group {
    /// The row that identifies the server configuration.
    pub(crate) servers: Kind,
    pub(crate) program: PathBuf,
    pub(crate) rows: Vec<Kind>,
}

/// Groups the chosen rows by their servers. Also returns the rows that are left out because the
/// binary of another system is missing. Fails if `only` names such a row.
pub(crate) fn groups(
    only: &[Kind],
    program: impl Fn(Kind) -> Result<PathBuf>,
) -> Result<(Vec<Group>, Vec<String>)> {
    let mut groups: Vec<Group> = Vec::new();
    let mut left_out = Vec::new();
    for kind in Kind::ALL {
        if !only.is_empty() && !only.contains(&kind) {
            continue;
        }
        let servers = kind.servers();
        if let Some(group) = groups.iter_mut().find(|group| group.servers == servers) {
            group.rows.push(kind);
            continue;
        }
        match program(kind) {
            Ok(program) => groups.push(Group {
                servers,
                program,
                rows: vec![kind],
            }),
            Err(error) if only.is_empty() && kind.is_other_system() => {
                left_out.push(format!("{}: {error}", kind.name()));
            }
            Err(error) => return Err(error),
        }
    }
    Ok((groups, left_out))
}

/// Rotates and reverses the groups, so that none always runs after the same one.
pub(crate) fn order(groups: &[Group], round: u32) -> Vec<Group> {
    let mut order = rotated(groups, round);
    if round.is_multiple_of(2) {
        order.reverse();
    }
    order
}

/// Returns the items in an order that begins with another one in each round.
pub(crate) fn rotated<T: Clone>(items: &[T], round: u32) -> Vec<T> {
    let mut rotated = items.to_vec();
    let first = (round as usize - 1) % items.len();
    rotated.rotate_left(first);
    rotated
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::bail;

    #[allow(clippy::unnecessary_wraps, reason = "it stands in for `Kind::program`")]
    fn there(_: Kind) -> Result<PathBuf> {
        Ok(PathBuf::new())
    }

    #[test]
    fn rows_with_the_same_servers_are_one_group() {
        let (groups, left_out) = groups(&[], there).unwrap();
        assert!(left_out.is_empty());
        let evermind = [
            Kind::Evermind,
            Kind::EvermindRaw,
            Kind::EvermindShared,
            Kind::EvermindUnbatched,
        ];
        assert_eq!(groups[0].rows, evermind);
        let rows = groups.iter().flat_map(|group| &group.rows);
        assert_eq!(rows.count(), Kind::ALL.len());
    }

    #[test]
    fn a_missing_system_is_left_out_unless_it_was_asked_for() {
        let without_etcd = |kind: Kind| match kind.servers() {
            Kind::Etcd => bail!("no etcd"),
            _ => there(kind),
        };
        let (found, left_out) = groups(&[], without_etcd).unwrap();
        assert!(found.iter().all(|group| group.servers != Kind::Etcd));
        assert_eq!(left_out, ["etcd: no etcd", "etcd-http: no etcd"]);
        assert!(groups(&[Kind::EtcdHttp], without_etcd).is_err());
        let without_evermind = |_| bail!("no evermind");
        assert!(groups(&[], without_evermind).is_err());
    }

    #[test]
    fn each_round_has_another_order() {
        let (groups, _) = groups(&[], there).unwrap();
        let mut orders = Vec::new();
        for round in 1..=6 {
            let order = order(&groups, round);
            assert!(groups.iter().all(|group| order.contains(group)));
            assert!(!orders.contains(&order), "round {round}");
            orders.push(order);
        }
        let firsts = [1, 2, 3, 4].map(|round| rotated(&["a", "b", "c"], round)[0]);
        assert_eq!(firsts, ["a", "b", "c", "a"]);
    }
}
