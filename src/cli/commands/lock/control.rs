//! The messages between `copycat lock` and the supervisor of its job: lines over a pair of sockets.
//! If one of the two processes is gone, the other reads an end of file.

use super::exit::Exit;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use std::io::{self, BufRead, BufReader, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// A message to the supervisor.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ToSupervisor {
    /// The session lives until this time.
    Alive(Duration),
    /// The command is to stop, and may let its children finish their work.
    Drain,
    /// All processes of the job must stop.
    Stop,
    /// The job is to get this signal.
    Signal(i32),
    /// `copycat lock` is gone.
    Gone,
}

/// A message from the supervisor.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FromSupervisor {
    /// The job was asked to stop, because the session may soon be over.
    Stopping,
    /// The job has ended in this way, and nothing that it started is left.
    Ended(Exit),
    /// The supervisor is gone.
    Gone,
}

fn write(control: &UnixStream, line: &str) {
    // The reader notices when the other process is gone. A process that does not read, and so
    // misses a message, only believes that the session ends earlier.
    let _ = (&*control).write_all(line.as_bytes());
}

impl ToSupervisor {
    pub(super) fn write(&self, control: &UnixStream) {
        match self {
            Self::Alive(until) => write(control, &format!("alive {}\n", until.as_millis())),
            Self::Drain => write(control, "drain\n"),
            Self::Stop => write(control, "stop\n"),
            Self::Signal(number) => write(control, &format!("signal {number}\n")),
            Self::Gone => {}
        }
    }

    fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("alive", until)) => {
                until.parse().ok().map(|ms| Self::Alive(Duration::from_millis(ms)))
            }
            Some(("signal", number)) => number.parse().ok().map(Self::Signal),
            None if line == "drain" => Some(Self::Drain),
            None if line == "stop" => Some(Self::Stop),
            _ => None,
        }
    }

    pub(super) fn listen(control: UnixStream, handle: impl FnMut(Self)) {
        listen(control, Self::parse, Self::Gone, handle);
    }
}

impl FromSupervisor {
    pub(super) fn write(&self, control: &UnixStream) {
        match self {
            Self::Stopping => write(control, "stopping\n"),
            Self::Ended(Exit::Code(code)) => write(control, &format!("ended {code}\n")),
            Self::Ended(Exit::Interrupted) => write(control, "interrupted\n"),
            Self::Gone => {}
        }
    }

    fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("ended", code)) => code.parse().ok().map(Exit::Code).map(Self::Ended),
            None if line == "interrupted" => Some(Self::Ended(Exit::Interrupted)),
            None if line == "stopping" => Some(Self::Stopping),
            _ => None,
        }
    }

    pub(super) fn listen(control: UnixStream, handle: impl FnMut(Self)) {
        listen(control, Self::parse, Self::Gone, handle);
    }
}

/// Calls `handle` for each message, and with `gone` at the end.
fn listen<T>(
    control: UnixStream,
    parse: fn(&str) -> Option<T>,
    gone: T,
    mut handle: impl FnMut(T),
) {
    for line in BufReader::new(control).lines() {
        let Ok(line) = line else { break };
        if let Some(message) = parse(&line) {
            handle(message);
        }
    }
    handle(gone);
}

/// Hands over the standard input of the job, because the supervisor's own is the control socket.
pub(super) fn send_stdin(control: &UnixStream, stdin: BorrowedFd<'_>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut rights = SendAncillaryBuffer::new(&mut space);
    let stdin = [stdin];
    if !rights.push(SendAncillaryMessage::ScmRights(&stdin)) {
        return Err(io::Error::other("there is no buffer space for a file descriptor"));
    }
    sendmsg(control.as_fd(), &[IoSlice::new(b"\n")], &mut rights, SendFlags::empty())?;
    Ok(())
}

/// Receives the standard input of the job.
pub(super) fn receive_stdin(control: &UnixStream) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut rights = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    recvmsg(control.as_fd(), &mut [IoSliceMut::new(&mut byte)], &mut rights, RecvFlags::empty())?;
    let descriptors = rights.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(descriptors) => Some(descriptors),
        _ => None,
    });
    let stdin = descriptors.flatten().next();
    let stdin = stdin.ok_or_else(|| {
        io::Error::other(
            "no standard input was handed over: this is started by `copycat lock` only",
        )
    })?;
    // Otherwise the job would also inherit it under this number.
    rustix::io::fcntl_setfd(&stdin, rustix::io::FdFlags::CLOEXEC)?;
    Ok(stdin)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::io::Read;

    #[test]
    fn control_messages_arrive_before_end_of_stream() {
        let (a, b) = UnixStream::pair().expect("a pair");
        let message = [FromSupervisor::Stopping, FromSupervisor::Ended(Exit::Code(143))];
        message.iter().for_each(|message| message.write(&a));
        write(&a, "nonsense\nended 256\n");
        drop(a);
        let mut inputs = Vec::new();
        FromSupervisor::listen(b, |message| inputs.push(message));
        assert_eq!(
            inputs,
            [
                FromSupervisor::Stopping,
                FromSupervisor::Ended(Exit::Code(143)),
                FromSupervisor::Gone
            ]
        );

        let (a, b) = UnixStream::pair().expect("a pair");
        let message = [ToSupervisor::Alive(Duration::from_millis(1_234_567)), ToSupervisor::Stop];
        message.iter().for_each(|message| message.write(&a));
        drop(a);
        let mut inputs = Vec::new();
        ToSupervisor::listen(b, |message| inputs.push(message));
        assert_eq!(
            inputs,
            [
                ToSupervisor::Alive(Duration::from_millis(1_234_567)),
                ToSupervisor::Stop,
                ToSupervisor::Gone
            ]
        );
    }

    #[test]
    fn a_standard_input_is_handed_over() {
        let (a, b) = UnixStream::pair().expect("a pair");
        let (mut from, to) = UnixStream::pair().expect("a pair");
        send_stdin(&a, to.as_fd()).expect("it is sent");
        drop(to);
        let mut received = File::from(receive_stdin(&b).expect("it is received"));
        received.write_all(b"x").expect("it is the other end");
        let mut byte = [0];
        from.read_exact(&mut byte).expect("a byte");
        assert_eq!(&byte, b"x");
        write(&a, "\n");
        assert!(receive_stdin(&b).is_err(), "a byte without a descriptor");
    }
}
