//! etcd's errors. Clients match their codes and their exact texts.

use copycat_protocol::Refusal;
use copycat_protocol::access::AccessError;
use copycat_protocol::code::Code as Native;
use copycat_protocol::store::etcd::Unread;
use copycat_protocol::store::etcd::{AlarmKind, Error};
use copycat_runtime::requests::Ending;
use tonic::{Code, Status};

pub(super) fn etcd(code: Code, text: &str) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

/// Returns the error for an unknown outcome. It must be neither `DeadlineExceeded` nor `Cancelled`,
/// on which etcd's Go client retries even a write.
pub(super) fn timed_out() -> Status {
    etcd(Code::Unavailable, "request timed out")
}

pub(super) fn no_leader() -> Status {
    etcd(Code::Unavailable, "no leader")
}

pub(crate) fn overloaded() -> Status {
    etcd(Code::ResourceExhausted, "too many requests")
}

pub(crate) fn truncated() -> Status {
    Status::invalid_argument("unexpected EOF")
}

pub(super) fn too_large() -> Status {
    etcd(Code::InvalidArgument, "request is too large")
}

fn no_space() -> Status {
    etcd(Code::ResourceExhausted, "mvcc: database space exceeded")
}

/// Returns the error for a reply of the wrong kind.
pub(super) fn unexpected() -> Status {
    Status::internal(format!("copycat: {}", Refusal::Internal))
}

pub(super) fn replaced_by(command: &str) -> Status {
    Status::unimplemented(format!("Copycat does not serve this etcd call: use `copycat {command}`"))
}

/// Returns the error for a value that was not read. The same call may succeed later, or elsewhere.
pub(super) fn unread(why: Unread) -> Status {
    Status::unavailable(match why {
        Unread::Damaged => "copycat: a value is damaged on this server's disk",
        Unread::Lost => {
            let why = "copycat: a value is lost, because it was damaged on every member: put or \
                       delete its key, which `copycat doctor` names";
            return Status::data_loss(why);
        }
        Unread::Gone | Unread::Cold => "copycat: the response took so long that a value is gone",
    })
}

/// Returns whether the same request may succeed at this server a little later.
pub(super) fn is_transient(refusal: &Refusal) -> bool {
    use Refusal::{LeaderLost, NoLeader, Overloaded, Timeout};
    matches!(refusal, NoLeader | LeaderLost | Overloaded(_) | Timeout { .. })
}

/// Returns etcd's error for a refusal.
#[must_use]
pub(crate) fn status_of(refusal: &Refusal) -> Status {
    match (refusal, refusal.code()) {
        (Refusal::ShuttingDown, _) => etcd(Code::Unavailable, "server stopped"),
        (Refusal::LeaderLost, _) => {
            etcd(Code::Unavailable, "request timed out, possibly due to previous leader failure")
        }
        (Refusal::ValueLost { .. }, _) => Status::data_loss(format!("copycat: {refusal}")),
        _ if refusal.is_uncertain() => timed_out(),
        (_, Native::Timeout) => timed_out(),
        (_, Native::NoLeader) => no_leader(),
        (_, Native::Overloaded | Native::TooManyRequests) => overloaded(),
        (_, Native::ValueTooLarge) => too_large(),
        (_, Native::StorageFull) => no_space(),
        (Refusal::Access(AccessError::NoToken), _) => {
            etcd(Code::InvalidArgument, "user name is empty")
        }
        (_, Native::Unauthenticated) => etcd(Code::Unauthenticated, "invalid auth token"),
        (_, Native::Forbidden) => etcd(Code::PermissionDenied, "permission denied"),
        (_, Native::NotReady | Native::IssuerUnavailable) => {
            Status::unavailable(format!("copycat: {refusal}"))
        }
        (_, Native::BadRequest) => Status::invalid_argument(format!("copycat: {refusal}")),
        _ => Status::failed_precondition(format!("copycat: {refusal}")),
    }
}

/// Works like [`status_of`], in the form that `map_err` takes.
#[allow(clippy::needless_pass_by_value)]
pub(super) fn of_refusal(refusal: Refusal) -> Status {
    status_of(&refusal)
}

/// Returns etcd's error for one of the store.
pub(super) fn of_error(error: Error) -> Status {
    use Code::{FailedPrecondition, InvalidArgument, NotFound, OutOfRange};
    match error {
        Error::Compacted { .. } => etcd(OutOfRange, "mvcc: required revision has been compacted"),
        Error::FutureRevision => etcd(OutOfRange, "mvcc: required revision is a future revision"),
        Error::KeyNotFound => etcd(InvalidArgument, "key not found"),
        Error::LeaseNotFound => etcd(NotFound, "requested lease not found"),
        Error::LeaseExists => etcd(FailedPrecondition, "lease already exists"),
        Error::LeaseTtlTooLarge => etcd(OutOfRange, "too large lease TTL"),
        Error::TooManyLeases | Error::Alarmed(AlarmKind::NoSpace) => no_space(),
        Error::Alarmed(AlarmKind::Corrupt) => etcd(Code::DataLoss, "corrupt cluster"),
        Error::TooManyAlarms => Status::resource_exhausted("copycat: too many alarms"),
        Error::TooManyKeys => Status::resource_exhausted("copycat: request covers too many keys"),
        Error::EmptyKey => etcd(InvalidArgument, "key is not provided"),
        Error::KeyTooLong => Status::invalid_argument("copycat: key is longer than 4096 bytes"),
        Error::ValueProvided => etcd(InvalidArgument, "value is provided"),
        Error::LeaseProvided => etcd(InvalidArgument, "lease is provided"),
        Error::TooManyOperations => etcd(InvalidArgument, "too many operations in txn request"),
        Error::DuplicateKey => etcd(InvalidArgument, "duplicate key given in txn request"),
        Error::ResponseTooLarge => {
            Status::resource_exhausted("copycat: response is too large: ask for fewer keys")
        }
        Error::NotFinalized => Status::unavailable("copycat: the data is being migrated"),
    }
}

/// Returns the ending of a call with this code and message.
pub(crate) fn ending(code: Code, message: &str) -> Ending {
    match code {
        Code::Ok => Ending::Ok,
        Code::Cancelled | Code::DeadlineExceeded | Code::Internal => Ending::Unknown,
        Code::Unavailable if message.starts_with(timed_out().message()) => Ending::Unknown,
        Code::Unavailable | Code::ResourceExhausted | Code::DataLoss => Ending::Failed,
        _ => Ending::Refused,
    }
}

/// Returns the HTTP status with which the gateway reports a code.
pub(super) fn http_status(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::Cancelled => 408,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    }
}
