//! The way in which this program was compiled.

/// Returns a warning unless it is fully optimised.
pub(super) fn warning() -> Option<&'static str> {
    matches!(copycat_server::OPT_LEVEL, "0" | "1").then_some(
        "this build is not fully optimised, so it is slow: for production and benchmarks, use \
         `cargo install` or `cargo build --release`",
    )
}
