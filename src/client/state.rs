//! The connection state of a client.

/// The connection state of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// A session is open, and the connected server has confirmed it.
    Connected,
    /// There is no connection or no session yet, and the client tries to get one. Operations wait.
    Suspended,
    /// The client has ended, or its session is lost and it does not recover automatically.
    Closed,
}
