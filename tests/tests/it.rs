//! Tests of whole servers, of the documents and of the tree, in one program. Tests that are sensitive to load are in
//! `official/`.

mod api;
mod clients;
mod cluster;
mod commands;
mod deploy;
mod history;
mod security;
mod tree;
