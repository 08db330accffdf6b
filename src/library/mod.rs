//! The server that a program embeds, and its builder, which attaches the front ends to a node.

mod builder;
mod server;

pub use builder::Builder;
pub use server::Server;
