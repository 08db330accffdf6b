//! The server that a program embeds, and its builder, which attaches the front ends to a node.
//!
//! This is the only module that knows both the server and its front ends. Its public names are
//! those of the guide.

mod builder;
mod server;

pub use builder::Builder;
pub use server::Server;
