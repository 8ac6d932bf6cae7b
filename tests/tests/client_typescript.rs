//! The tests of the TypeScript client: see `clients/typescript/README.md`.

use ursula_tests::TypeScriptClient;

#[test]
fn tests_of_the_typescript_client_pass() {
    TypeScriptClient::install().npm(&["test"]);
}

#[test]
fn nightly_online_the_typescript_client_installs_and_its_guides_begin_in_an_empty_folder() {
    TypeScriptClient::install().npm(&["run", "test:install"]);
}
