//! Installations, and the files of deployments.

mod aws;
mod compose_secrets;
mod install;
