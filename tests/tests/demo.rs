//! `ursula demo` writes the sample streams.
