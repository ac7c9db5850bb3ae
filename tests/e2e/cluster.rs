//! Cluster operation: crashes, partitions, restarts, membership changes and backups.

mod accidents;
mod backup;
mod backup_retention;
mod bootstrap;
pub(crate) mod certificates;
mod crash;
mod damaged_snapshot;
mod failover;
mod flapping;
mod followers;
mod init;
mod isolated_nodes;
mod logouts;
mod lost_files;
#[cfg(target_os = "linux")]
mod machine_sizes;
mod members;
mod names;
mod older_copies;
mod one_way_partition;
mod regions;
mod rolling_restart;
mod seeds;
mod settings;
#[cfg(target_os = "linux")]
mod shortages;
mod single_node;
mod startup_errors;
mod succession;
mod transfers;
