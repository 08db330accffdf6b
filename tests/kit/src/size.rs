//! The two sizes of the tests: a quick one for every change, and a long one for the campaign.

use std::ops::Mul;

/// Returns true if the long versions of the tests are requested.
pub fn long() -> bool {
    std::env::var_os("COPYCAT_TEST_LONG").is_some_and(|v| !v.is_empty() && v != "0")
}

/// Returns the number of seeds or cases of a randomised test: `quick`, or twenty times as many in
/// its long version.
pub fn cases<N: From<u8> + Mul<Output = N>>(quick: N) -> N {
    quick * N::from(if long() { 20 } else { 1 })
}
