//! The tests of the console in Chromium: see `gateway/console/README.md`.
