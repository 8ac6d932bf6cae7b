//! The commands, flags and settings of the programs.

mod demo;
mod flags;
mod fold_modules;
mod local;
mod log_dump;
mod newcomer;
mod operator;
mod settings;
mod stream;
