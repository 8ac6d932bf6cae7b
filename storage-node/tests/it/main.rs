//! Integration tests of a storage node in this process, over gRPC without a socket or gateway.

mod basics;
mod changes;
mod cluster;
mod disk_upkeep;
mod durable;
mod forks;
mod gate;
mod hangs;
mod lifetimes;
mod memory;
mod object_store;
mod offloaded;
mod pages;
mod purge;
mod refusals;
mod repair;
mod sessions;
mod slow_reads;
mod snapshots;
mod tables;
mod tail_client;
mod tails;
mod times;
mod trim;
mod world;
