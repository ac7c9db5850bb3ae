//! Cluster operation: crashes, partitions, restarts, membership changes and backups.

mod backup;
mod crash;
mod damaged_snapshot;
mod failover;
mod followers;
mod isolated_nodes;
mod members;
mod older_copies;
mod one_way_partition;
mod regions;
mod rolling_restart;
mod single_node;
mod startup_errors;
