//! The parameters of a restore: its ancestors, its first fencing token and its hold-off.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use evermind_client::ClusterIdentity;
use evermind_lock::limits::FENCING_TOKEN_MAX;
use evermind_lock::lineage::{Ancestor, GIVEN_ANCESTORS_MAX, Lineage};
use evermind_lock::table::{Restoration, TableView};
use evermind_process::exit::Failure;
use evermind_process::runtime::no_randomness;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use evermind_server::check_succession;
use evermind_storage::data_dir::ClusterId;
use evermind_storage::restore::{DEFAULT_HOLD_OFF_MS, NewCluster, OldState, default_token_floor};

use super::hold_off;
use super::summary::date;
use crate::cli::contexts::Contexts;
use crate::cli::duration::as_ms;
use crate::cli::known_cluster;
use crate::serve::TcpWithDns;

/// The highest `--floor`. It is above every default, and leaves 2^51 tokens: a million a second for
/// 70 years.
const FLOOR_MAX: u64 = FENCING_TOKEN_MAX - (1 << 51);

#[derive(Debug, clap::Args)]
pub(super) struct Terms {
    /// Period during which the new cluster grants no new locks, up to 24h [default: 24h]
    ///
    /// Clients may still hold locks that were granted after the backup, and 24h outlasts their
    /// leases. `evermind cluster end-hold-off` ends the period once those clients have stopped.
    #[arg(long, value_name = "TIME", value_parser = hold_off::parse)]
    #[arg(help = "Time for which no new lock is granted", long_help)]
    hold_off: Option<Duration>,
    /// First fencing token of the new cluster [default: derived from the current time]
    ///
    /// Needed only if this machine's clock is behind. It must exceed every token that the old
    /// cluster granted, even after the backup. Use a different value for each restore.
    #[arg(long, value_name = "TOKEN")]
    #[arg(help = "First fencing token of the new cluster", long_help)]
    floor: Option<u64>,
    /// The node's configuration file. Its seeds are asked whether the old cluster is still running
    #[arg(long, env = "EVERMIND_CONFIG", value_name = "FILE")]
    #[arg(help = "The node's settings", long_help)]
    config: Option<PathBuf>,
    /// Confirm that these clusters (up to 7) are stopped for good
    ///
    /// Required if a seed does not respond or still has data. The nodes of these clusters stop if
    /// they return, even if they have a leader. For a second attempt, also name the first.
    /// The new cluster's fencing tokens are higher than TOKEN.
    #[arg(long, value_name = "ID[/TOKEN]", value_delimiter = ',')]
    #[arg(help = "Confirm that these clusters are stopped", long_help)]
    supersede: Vec<ClusterIdentity>,
    /// Dry run: print the result without writing anything
    #[arg(long)]
    #[arg(help = "Print the result without writing anything", long_help)]
    pub(super) preview: bool,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
}

impl Terms {
    /// Returns the first cluster of --supersede. Only the first four bytes of an id name an ancestor.
    pub(super) fn named_cluster(&self) -> Option<ClusterId> {
        let id = self.supersede.first()?.id;
        Some((u128::from(id) << 96).to_be_bytes())
    }

    /// Checks --supersede for a directory that has lost the id of its cluster. Fails if this user's
    /// contexts record only other clusters, and warns if they do not confirm the first id.
    pub(super) fn confirm_named_cluster(&self, dir: &Path) -> Result<(), Failure> {
        let mut recorded = Vec::new();
        for (name, context) in Contexts::load().unwrap_or_default().by_name {
            recorded.extend(
                known_cluster::recorded(&context)
                    .ok()
                    .flatten()
                    .map(|it| (name, it.id)),
            );
        }
        let is_recorded = |named: &ClusterIdentity| recorded.iter().any(|it| it.1 == named.id);
        if self.supersede.first().is_some_and(is_recorded) {
            return Ok(());
        }
        // After a first attempt, the context may record the second id.
        if !recorded.is_empty() && !self.supersede.iter().any(is_recorded) {
            let known = recorded
                .iter()
                .map(|(name, id)| format!("`{name}` records {id:08x}"));
            return Err(Failure::usage(format!(
                "--supersede names no cluster of your contexts: {}",
                Vec::from_iter(known).join(", ")
            ))
            .hint("correct the id; if no context is of this cluster, repeat the command with EVERMIND_CONTEXTS_FILE=/nonexistent"));
        }
        say!(
            "warning: {} has lost the id of its cluster, so --supersede cannot be checked",
            dir.display()
        );
        say!(
            "hint: with a wrong id, old nodes that return do not stop, and grant the same locks again: make sure that they never start"
        );
        Ok(())
    }

    /// Makes `old` the state of a successor. Fails if a seed shows that another cluster may be running.
    pub(super) fn successor(&self, old: OldState) -> Result<OldState, Failure> {
        if self.supersede.len() > GIVEN_ANCESTORS_MAX
            || self
                .supersede
                .iter()
                .any(|old| old.first_token >= FENCING_TOKEN_MAX / 2)
        {
            return Err(Failure::usage(
                "--supersede has too many ids, or a first token that is too high",
            )
            .hint("name up to 7 clusters, by the ids that `evermind backup list` shows"));
        }
        let named = |old: &ClusterIdentity| Ancestor {
            id: old.id,
            first_token: old.first_token,
            is_named: true,
        };
        let old = old.into_successor(&self.supersede.iter().map(named).collect::<Vec<_>>());
        let check = check_succession(self.config.as_deref(), &old.table, Arc::new(TcpWithDns));
        single_threaded()?.block_on(check)?;
        Ok(old)
    }

    /// Chooses the parameters of a restored cluster: its ids, its first fencing token, and the
    /// delay before it grants locks. `made_ms` is the Unix time at which the state was saved.
    pub(super) fn new_cluster(&self, old: &TableView, made_ms: u64) -> Result<NewCluster, Failure> {
        let mut random = [0; 36];
        getrandom::fill(&mut random).map_err(no_randomness)?;
        let [id @ .., _, _, _, _] = random;
        let (id, disk) = id.split_at(16);
        let [.., a, b, c, d] = random;
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now_ms = as_ms(now.unwrap_or_default());
        let token_floor = if let Some(floor) = self.floor {
            given_floor(floor, old.next_fencing_token(), old.lineage())?
        } else {
            let random = u64::from(u32::from_le_bytes([a, b, c, d]));
            let floor = floor(old.next_fencing_token(), made_ms, now_ms, random)?;
            above_ancestors(floor, old.lineage())?
        };
        Ok(NewCluster {
            id: id.try_into().expect("a cluster id has 16 bytes"),
            disk: u128::from_le_bytes(disk.try_into().expect("a disk id has 16 bytes")),
            restoration: Restoration {
                token_floor,
                hold_off_ms: self.hold_off_ms(old),
            },
        })
    }

    fn hold_off_ms(&self, old: &TableView) -> u64 {
        match self.hold_off {
            Some(hold_off) => as_ms(hold_off),
            None if old.lineage().is_drill => 0,
            None => DEFAULT_HOLD_OFF_MS,
        }
    }
}

fn given_floor(floor: u64, next_token: u64, lineage: &Lineage) -> Result<u64, Failure> {
    let ancestors = lineage.ancestors.iter();
    let above_firsts = ancestors.map(|ancestor| ancestor.first_token.saturating_add(1));
    let lowest = above_firsts.fold(next_token, u64::max);
    if (lowest..=FLOOR_MAX).contains(&floor) {
        return Ok(floor);
    }
    Err(Failure::usage(format!(
        "--floor must be between {lowest} and {FLOOR_MAX}"
    ))
    .hint("fencing tokens must never decrease: use a value above every token that the old clusters granted"))
}

/// Raises the default first token above the tokens of the superseded clusters.
fn above_ancestors(floor: u64, lineage: &Lineage) -> Result<u64, Failure> {
    lineage.token_floor(floor).ok_or_else(|| {
        Failure::new("the first fencing token of an ancestor is too high")
            .hint("use another backup")
    })
}

/// Computes a restored cluster's first fencing token, higher than any token of the old cluster.
/// `made_ms` is the Unix time of the backup. The result grows with the current time, faster than a
/// cluster can grant tokens. Two clusters that are restored from one backup at least 2 s apart
/// therefore never grant the same token.
fn floor(next_token: u64, made_ms: u64, now_ms: u64, random: u64) -> Result<u64, Failure> {
    let Some(age_ms) = now_ms.checked_sub(made_ms) else {
        return Err(Failure::new(format!(
            "this machine's clock reads {}, but the restored state is from {}",
            date(now_ms),
            date(made_ms)
        ))
        .hint(
            "correct the clock, because fencing tokens are derived from it; or set --floor above \
             every token that was ever granted",
        ));
    };
    let floor = default_token_floor(next_token, age_ms, now_ms, random);
    if floor < FENCING_TOKEN_MAX / 2 {
        return Ok(floor);
    }
    Err(Failure::new(format!(
        "fencing tokens would start at {floor}, too close to the maximum of {FENCING_TOKEN_MAX}"
    ))
    .hint("check whether this machine's clock is far ahead, or set --floor"))
}

#[cfg(test)]
mod tests {
    use evermind_storage::restore::TOKENS_PER_SECOND;

    use super::*;

    const MADE_MS: u64 = 1_790_000_000_000;

    #[test]
    fn restores_of_one_state_have_tokens_of_their_own() {
        // A cluster that was never restored, and a cluster that was just restored.
        for next_token in [1, floor(1, MADE_MS, MADE_MS, 0).unwrap()] {
            for second in 0..10_000 {
                let at_ms = MADE_MS + second * 1_000;
                let first = floor(next_token, MADE_MS, at_ms, u64::MAX).unwrap();
                let next = floor(next_token, MADE_MS, at_ms + 2_000, 0).unwrap();
                // Above every token that the first restored cluster can grant in 2 s.
                assert!(first + TOKENS_PER_SECOND <= next, "after {second} s");
                // Above every token that the old cluster can have granted since.
                assert!(first > next_token + second * TOKENS_PER_SECOND);
            }
        }
    }

    /// Restores old and new backups in turn. Every restored cluster grants locks.
    #[test]
    fn tokens_rise_whichever_backup_is_restored() {
        // Next token and date of each backup.
        let mut backups = vec![(1, MADE_MS)];
        let (mut now_ms, mut highest) = (MADE_MS, 0);
        for round in 0..2_000_u64 {
            // A cheap hash picks the backup and the random part of the floor.
            let random = (round + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20;
            let which = usize::try_from(random).unwrap() % backups.len();
            let (next_token, made_ms) = backups[which];
            let first = floor(next_token, made_ms, now_ms, random).unwrap();
            assert!(first > highest, "round {round}, backup {which}");
            // The cluster runs for 1 to 9 s, faster than any measured rate.
            let seconds = 1 + random % 9;
            highest = first + seconds * 100_000;
            now_ms += seconds * 1_000;
            backups.push((highest + 1, now_ms));
            now_ms += 1_000;
        }
    }

    #[test]
    fn a_clock_that_is_behind_is_refused() {
        let refused = floor(1, MADE_MS, MADE_MS - 1, 0).unwrap_err();
        assert!(refused.hint.unwrap().contains("--floor"));
    }

    #[test]
    fn a_first_token_is_above_all_known_tokens_and_leaves_room() {
        let after = |first_token| {
            Lineage::new([Ancestor {
                id: 1,
                first_token,
                is_named: true,
            }])
        };
        for (ancestor, lowest) in [(0, 8), (20, 21)] {
            let given = |floor| given_floor(floor, 8, &after(ancestor)).ok();
            assert_eq!(given(lowest - 1), None);
            assert_eq!(given(lowest), Some(lowest));
            assert_eq!(given(FLOOR_MAX), Some(FLOOR_MAX));
            assert_eq!(given(FENCING_TOKEN_MAX - 1), None);
        }
        assert!(above_ancestors(8, &after(20)).unwrap() > 20);
        assert!(above_ancestors(8, &after(FENCING_TOKEN_MAX)).is_err());
    }
}
