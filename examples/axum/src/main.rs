//! A replicated counter inside an axum service, under tokio. In this directory:
//!
//! ```sh
//! cargo run &
//! curl -X POST http://127.0.0.1:8080/40
//! curl http://127.0.0.1:8080
//! ```

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Router, serve};
use copycat::prelude::*;
use copycat::{Error, Outcome};
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

/// A running sum of all numbers added.
#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Tally(u64);

impl StateMachine for Tally {
    type Command = u64;
    type Output = u64;
    type Query = ();
    type Answer = u64;
    type Event = ();
    type Codec = Bincode;

    const PERSISTENCE: Persistence<Self> = Persistence::SERDE;

    fn apply(&mut self, commit: Commit<u64>, _: &mut Context<()>) -> u64 {
        self.0 = self.0.wrapping_add(commit.operation);
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

type Shared = Arc<Server<Tally>>;

/// Maps an error to a status: 503 if the command was not applied and may be repeated, 504 if the
/// outcome is unknown.
fn failed(error: Error) -> (StatusCode, String) {
    let is_safe = error.outcome() == Outcome::NotApplied;
    let status =
        if is_safe { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::GATEWAY_TIMEOUT };
    (status, format!("{error}\n"))
}

async fn add(
    State(server): State<Shared>,
    Path(n): Path<u64>,
) -> Result<String, (StatusCode, String)> {
    let reply = server.submit(n).await.map_err(failed)?;
    Ok(format!("{}\n", reply.output))
}

async fn sum(State(server): State<Shared>) -> Result<String, (StatusCode, String)> {
    let reply = server.query((), Consistency::Linearizable).await.map_err(failed)?;
    Ok(format!("{}\n", reply.output))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt::init(); // shows Copycat's log, too
    let builder = Server::<Tally>::builder(1).storage(Storage::Mapped("tally-data".into()));
    // `bootstrap` and `shutdown` block their thread.
    let server = Arc::new(spawn_blocking(|| builder.bootstrap([(1, "127.0.0.1:9700")])).await??);
    let routes =
        Router::new().route("/", get(sum)).route("/{n}", post(add)).with_state(server.clone());
    let stop = async { tokio::signal::ctrl_c().await.unwrap_or_default() };
    serve(TcpListener::bind("127.0.0.1:8080").await?, routes).with_graceful_shutdown(stop).await?;
    if let Some(server) = Arc::into_inner(server) {
        spawn_blocking(|| server.shutdown()).await??;
    }
    Ok(())
}
