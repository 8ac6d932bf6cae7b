//! Folds to start from, in several languages. All of them compute the same state.

/// A file of an example: its path and its text.
pub type File = (&'static str, &'static str);

/// An AssemblyScript project, which `npm install && npm run build` compiles to `fold.wasm`.
pub const ASSEMBLYSCRIPT: [File; 5] = [
    ("package.json", include_str!("../examples/assemblyscript/package.json")),
    ("assembly/index.ts", include_str!("../examples/assemblyscript/assembly/index.ts")),
    ("assembly/json.ts", include_str!("../examples/assemblyscript/assembly/json.ts")),
    ("assembly/keys.ts", include_str!("../examples/assemblyscript/assembly/keys.ts")),
    ("assembly/state.ts", include_str!("../examples/assemblyscript/assembly/state.ts")),
];

/// A script, which needs no compiler.
pub const JAVASCRIPT: [File; 1] = [("fold.js", include_str!("../examples/javascript/fold.js"))];

/// A Rust crate for the target `wasm32-unknown-unknown`.
pub const RUST: [File; 3] = [
    ("Cargo.toml", include_str!("../examples/rust/Cargo.toml")),
    ("src/lib.rs", include_str!("../examples/rust/src/lib.rs")),
    ("src/state.rs", include_str!("../examples/rust/src/state.rs")),
];

/// Events for these examples.
pub const EVENTS: File = ("events.json", include_str!("../examples/events.json"));
