//! The way in which a command has ended, and in which its wrapper then ends.

use crate::cli::signals::SIGINT;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Exit {
    /// With a code as a shell gives it: 128 + N if signal N has ended it.
    Code(u8),
    /// By SIGINT. A shell stops its script after Ctrl-C only if its own child has ended so.
    Interrupted,
}

impl Exit {
    pub(super) fn of(status: ExitStatus) -> Self {
        match (status.code(), status.signal()) {
            (Some(code), _) => Self::Code(u8::try_from(code).unwrap_or(1)),
            (None, Some(signal)) => Self::by_signal(signal),
            (None, None) => Self::Code(1),
        }
    }

    pub(super) fn by_signal(signal: i32) -> Self {
        match signal {
            SIGINT => Self::Interrupted,
            _ => Self::Code(u8::try_from(128 + signal).unwrap_or(u8::MAX)),
        }
    }

    pub(in crate::cli) fn code(self) -> u8 {
        match self {
            Self::Code(code) => code,
            Self::Interrupted => 130,
        }
    }

    /// Ends this process in the same way, or returns the code with which it is to end.
    pub(in crate::cli) fn propagate(self) -> ExitCode {
        // The first process of a container cannot end itself by a signal.
        if self == Self::Interrupted && std::process::id() != 1 {
            let _ = signal_hook::low_level::emulate_default_handler(SIGINT);
        }
        ExitCode::from(self.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_are_those_of_a_shell() {
        let of = |raw| Exit::of(ExitStatus::from_raw(raw));
        assert_eq!(of(7 << 8), Exit::Code(7));
        assert_eq!(of(15), Exit::Code(143));
        assert_eq!(of(130 << 8), Exit::Code(130));
        assert_eq!(of(SIGINT), Exit::Interrupted);
    }
}
