//! Clusters and their processes through faults, changes of members and upgrades.

mod availability;
mod bad_directories;
mod bad_members;
mod compressed_links;
mod faults;
mod forwarding;
mod full_disks;
mod health;
mod many_runs;
mod membership;
mod self_forming;
mod shutdown;
mod traces;
mod upgrade;
mod zones;
