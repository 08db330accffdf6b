//! Programs of earlier releases keep compiling and working.
