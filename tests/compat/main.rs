//! Programs of earlier releases keep compiling and working. `README.md` describes the other checks.

mod futures;
mod names;
