//! The installation of the TypeScript client outside of this tree. `.ci/suite` runs its own tests.

use ursula_tests::TypeScriptClient;

#[test]
#[ignore = "nightly"]
fn nightly_online_the_typescript_client_installs_and_its_guides_begin_in_an_empty_folder() {
    TypeScriptClient::install().npm(&["run", "test:install"]);
}
