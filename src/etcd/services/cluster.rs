//! The Cluster, Maintenance, Auth and Health services.

use super::context::CHECK;
use super::errors::{self, etcd, of_refusal, unexpected};
use super::outgoing::{JSON, response};
use super::{Context, Incoming, Outgoing, Result};
use crate::messages::*;
use axum::body::Body;
use axum::http;
use copycat_protocol::Refusal;
use copycat_protocol::store::etcd::{Alarm, AlarmKind, Command, Query, Response};
use serde_json::json;
use tonic::{Code, Status};

/// The version of etcd whose API this is. Clients choose their features and URLs by it.
pub(super) const VERSION: &str = "3.5.30";
const CLUSTER_VERSION: &str = "3.5.0";

const GET: i32 = 0;
const ACTIVATE: i32 = 1;
const DEACTIVATE: i32 = 2;
const NO_ALARM: i32 = 0;
const NOSPACE: i32 = 1;
const CORRUPT: i32 = 2;

const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;
const SERVICE_UNKNOWN: i32 = 3;

pub(super) async fn members(
    cx: &Context,
    request: MemberListRequest,
) -> Result<MemberListResponse> {
    if request.linearizable {
        let index = cx.linearizable(Query::Status).await.map_err(of_refusal)?.index;
        cx.local(Query::Status, index).await.map_err(of_refusal)?;
    }
    let members = cx.call.caller.members();
    let members = members.into_iter().map(|member| Member {
        id: member.id,
        name: format!("copycat-{}", member.id),
        peer_urls: [member.peer_url].into_iter().filter(|url| !url.is_empty()).collect(),
        client_urls: member.client_url.into_iter().collect(),
        is_learner: member.is_learner,
    });
    Ok(MemberListResponse { header: cx.header(0), members: members.collect() })
}

/// Returns the alarm that a full quota or disk causes.
fn own_alarm(cx: &Context) -> Alarm {
    Alarm { kind: AlarmKind::NoSpace, member: cx.server_status().id }
}

/// Returns a header, the size of the data, and the alarms.
async fn usage(cx: &Context) -> Result<(Option<ResponseHeader>, i64, Vec<Alarm>)> {
    match cx.open(cx.serializable(Query::Status).await)? {
        (header, Response::Status { bytes, is_full, mut alarms }) => {
            if (is_full || cx.server_status().is_full) && !alarms.contains(&own_alarm(cx)) {
                alarms.push(own_alarm(cx));
            }
            Ok((header, bytes.cast_signed(), alarms))
        }
        _ => Err(unexpected()),
    }
}

pub(super) async fn status(cx: &Context, _: Empty) -> Result<StatusResponse> {
    let (header, bytes, alarms) = usage(cx).await?;
    let members = cx.call.caller.members();
    let server_status = cx.server_status();
    let no_leader =
        server_status.leader.is_none().then(|| errors::no_leader().message().to_owned());
    let alarms =
        alarms.iter().map(|it| format!("memberID:{} alarm:{} ", it.member, it.kind.name()));
    // etcd's database is never empty, and tools divide by its size.
    let bytes = bytes.max(1);
    Ok(StatusResponse {
        header,
        version: VERSION.into(),
        db_size: bytes,
        leader: server_status.leader.unwrap_or_default(),
        raft_index: server_status.commit,
        raft_term: server_status.term,
        raft_applied_index: server_status.applied,
        errors: no_leader.into_iter().chain(alarms).collect(),
        db_size_in_use: bytes,
        is_learner: members.iter().any(|member| member.id == server_status.id && member.is_learner),
    })
}

/// Lists, raises or disarms alarms. That of a full quota or disk cannot be disarmed.
pub(super) async fn alarm(cx: &Context, request: AlarmRequest) -> Result<AlarmResponse> {
    let kind = match request.alarm {
        NO_ALARM => None,
        NOSPACE => Some(AlarmKind::NoSpace),
        CORRUPT => Some(AlarmKind::Corrupt),
        _ => return Err(Status::invalid_argument("copycat: unknown alarm type")),
    };
    // The next read then includes the alarms that were raised through other servers.
    cx.linearizable(Query::Status).await.map_err(of_refusal)?;
    let (header, _, mut alarms) = usage(cx).await?;
    match (request.action, kind) {
        (GET, _) => alarms.retain(|alarm| kind.is_none_or(|kind| kind == alarm.kind)),
        (ACTIVATE | DEACTIVATE, None) => alarms.clear(),
        (ACTIVATE | DEACTIVATE, Some(kind)) => {
            let alarm = Alarm { kind, member: request.member_id };
            let command = Command::Alarm { alarm, is_raised: request.action == ACTIVATE };
            let (_, Response::Alarm(changed)) = cx.open(cx.execute(command).await)? else {
                return Err(unexpected());
            };
            if changed.is_none() && alarm == own_alarm(cx) && usage(cx).await?.2.contains(&alarm) {
                return Err(errors::replaced_by("quota set"));
            }
            alarms = changed.into_iter().collect();
        }
        _ => return Err(Status::invalid_argument("copycat: unknown alarm action")),
    }
    let alarms = alarms.into_iter().map(|Alarm { kind, member }| AlarmMember {
        member_id: member,
        alarm: if kind == AlarmKind::NoSpace { NOSPACE } else { CORRUPT },
    });
    Ok(AlarmResponse { header, alarms: alarms.collect() })
}

pub(super) async fn move_leader(
    cx: &Context,
    request: MoveLeaderRequest,
) -> Result<HeaderResponse> {
    let server_status = cx.server_status();
    if server_status.leader != Some(server_status.id) {
        return Err(etcd(Code::FailedPrecondition, "not leader"));
    }
    match cx.call.caller.transfer(request.target_id, cx.timeout()).await {
        Ok(()) => Ok(HeaderResponse::default()),
        Err(Refusal::Configuration(_)) => {
            Err(etcd(Code::FailedPrecondition, "bad leader transferee"))
        }
        Err(refusal) => Err(of_refusal(refusal)),
    }
}

/// Has no effect, because a server compacts its files by itself.
pub(super) async fn defragment(_: &Context, _: Empty) -> Result<HeaderResponse> {
    Ok(HeaderResponse::default())
}

/// Returns a header for a caller who may not be allowed to learn the revision.
async fn public_header(cx: &Context) -> Option<ResponseHeader> {
    cx.header(cx.local(Query::Status, 0).await.map_or(0, |answer| answer.revision))
}

/// Takes a token as the password, and ignores the name.
pub(super) async fn authenticate(
    cx: &Context,
    AuthenticateRequest { password: token, .. }: AuthenticateRequest,
) -> Result<AuthenticateResponse> {
    match cx.call.caller.authenticate(&token).await {
        Ok(true) => Ok(AuthenticateResponse { header: public_header(cx).await, token }),
        Ok(false) => Err(etcd(Code::FailedPrecondition, "authentication is not enabled")),
        Err(Refusal::Access(_)) => {
            Err(etcd(Code::InvalidArgument, "authentication failed, invalid user ID or password"))
        }
        Err(refusal) => Err(of_refusal(refusal)),
    }
}

pub(super) async fn auth_status(cx: &Context, _: Empty) -> Result<AuthStatusResponse> {
    let enabled = match cx.call.caller.authenticate("").await {
        Err(Refusal::Access(_)) => true,
        other => other.map_err(of_refusal)?,
    };
    Ok(AuthStatusResponse { header: public_header(cx).await, enabled, auth_revision: 1 })
}

fn serving(cx: &Context, request: &HealthCheckRequest) -> i32 {
    match (request.service.is_empty(), cx.server_status().is_cut_off) {
        (false, _) => SERVICE_UNKNOWN,
        (true, true) => NOT_SERVING,
        (true, false) => SERVING,
    }
}

pub(super) async fn check_health(
    cx: &Context,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse> {
    match serving(cx, &request) {
        SERVICE_UNKNOWN => Err(Status::not_found("unknown service")),
        status => Ok(HealthCheckResponse { status }),
    }
}

pub(super) async fn watch_health(
    cx: Context,
    mut input: Incoming,
    mut output: Outgoing,
) -> Result<()> {
    let mut request = input.only::<HealthCheckRequest>().await?;
    let mut last = None;
    // The call needs no token, so it must not keep a long request in the budget.
    request.service = request.service.chars().take(1).collect();
    drop(input);
    loop {
        let status = serving(&cx, &request);
        if last.replace(status) != Some(status) {
            output.send(&HealthCheckResponse { status }).await;
        }
        copycat_runtime::sleep(CHECK).await;
    }
}

pub(super) fn version() -> http::Response<Body> {
    let versions = json!({"etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION});
    response(Code::Ok, JSON, versions.to_string())
}

pub(super) async fn health(cx: &Context, query: &str) -> http::Response<Body> {
    let has = |parameter: &str| query.split('&').any(|one| one == parameter);
    let server_status = cx.server_status();
    let known = |_| server_status.is_full.then(|| own_alarm(cx)).into_iter().collect();
    let alarms = usage(cx).await.map_or_else(known, |(_, _, alarms)| alarms);
    let alarm = alarms.iter().map(|it| it.kind.name()).find(|it| !has(&format!("exclude={it}")));
    let (code, reason) = if let Some(name) = alarm {
        (Code::Unavailable, format!("ALARM {name}"))
    } else if !cx.call.caller.node.is_ready() && !has("serializable=true") {
        (Code::Unavailable, "RAFT NO LEADER".into())
    } else {
        (Code::Ok, String::new())
    };
    let health = json!({"health": reason.is_empty().to_string(), "reason": reason});
    response(code, JSON, health.to_string())
}

/// Answers `/readyz` or `/livez`.
pub(super) fn probe(is_ok: bool) -> http::Response<Body> {
    let (code, text) = if is_ok { (Code::Ok, "ok\n") } else { (Code::Unavailable, "not ready\n") };
    response(code, "text/plain; charset=utf-8", text)
}
