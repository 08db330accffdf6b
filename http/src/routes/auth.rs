//! `/v1/auth`: roles and tokens.

use super::cluster::{CHANGE, READ, read};
use super::{Acting, App, locate, number_in_path, of_server, stamped};
use crate::extract::at::now_ms;
use crate::extract::key;
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::{self, Object, auth as shapes, tokens};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::access::{Access, AccessChange, AccessError, Binding, Role, Rule, TokenId};
use copycat_protocol::access::{Hash, secret};
use copycat_protocol::audit::Subjects;
use copycat_protocol::code::Code;
use copycat_protocol::{Refusal, Reply};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The time that the members have to catch up, before and after tokens are turned on.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) type Answered = Result<Response, Problem>;

/// Returns the table for a read, and the log time.
pub(super) fn table(app: &App, uri: &Uri) -> Result<(Arc<Access>, u64), Problem> {
    Params::parse(uri.query(), READ)?.timeout()?;
    Ok(app.node.table())
}

pub(super) fn found(app: &App, body: Result<impl Serialize, AccessError>) -> Answered {
    let body = body.map_err(|error| Problem::of_query(Refusal::Access(error)))?;
    Ok(of_server(json::response(StatusCode::OK, &body), &app.node.server()))
}

pub(super) async fn change(
    app: &App,
    change: AccessChange,
    timeout: Duration,
) -> Result<Reply<()>, Problem> {
    let reply = app.node.change_access(change, timeout).await;
    Ok(reply.map_err(|refusal| Problem::of_command(refusal, false))?.with(()))
}

pub(super) async fn delete(app: &App, uri: &Uri, deletion: AccessChange) -> Answered {
    let reply = change(app, deletion, Params::parse(uri.query(), CHANGE)?.timeout()?).await?;
    let body = shapes::AuthChanged { index: reply.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

/// Returns the name with which a path ends.
pub(super) fn name_in_path(field: &str, uri: &Uri) -> Result<String, Problem> {
    let name = key::decoded(field, uri.path().rsplit('/').next().unwrap_or_default().as_bytes())?;
    shapes::name(field, String::from_utf8_lossy(&name).into())
}

/// Adds the rights of a role to an audit record, each as `keys:write:PREFIX` or the like.
fn add_grants(role: &Role, subjects: &mut Subjects) {
    for Rule { prefix, keys, locks } in &role.rules {
        for (space, right) in [("keys", keys), ("locks", locks)] {
            let named =
                right.map(|it| [format!("{space}:{}:", it.name()).as_bytes(), prefix].concat());
            named.inspect(|it| subjects.add("grants", it));
        }
    }
    if role.sessions {
        subjects.add("grants", b"sessions");
    }
    let cluster = if role.backup { "backup" } else { role.cluster.name() };
    subjects.add("grants", format!("cluster:{cluster}").as_bytes());
}

pub(crate) async fn switch(Acting(app): Acting, request: Request) -> Answered {
    let (timeout, Object(shapes::AuthSwitch { enabled })) = read(&app, request).await?;
    app.note(|subjects| subjects.add("enabled", enabled.to_string().as_bytes()));
    let (secret, hash) = new_secret()?;
    let asked = if enabled { AccessChange::Enable(hash) } else { AccessChange::Disable };
    let node = &app.node;
    let members_timeout = timeout.min(MEMBERS_TIMEOUT);
    let closes = enabled && !node.table().0.is_enabled();
    if closes && let Some((member, why)) = node.straggler(0, members_timeout).await {
        let detail = format!(
            "server {member} would go on serving its keys without tokens ({why}): start it or \
             remove it, and try again"
        );
        return Err(Problem::new(Code::AuthConflict, detail));
    }
    let reply = change(&app, asked, timeout).await?;
    // The caller must get the token in any case.
    if closes && let Some((member, why)) = node.straggler(reply.index, members_timeout).await {
        tracing::warn!("server {member} may not know yet that tokens are on ({why}): check it");
    }
    let (id, token) = enabled.then_some((reply.index, secret)).unzip();
    let body = shapes::AuthSwitched { enabled, id, token, index: reply.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

pub(crate) async fn own(Acting(app): Acting, uri: Uri) -> Answered {
    let (access, time) = table(&app, &uri)?;
    let proof_left_ms = app.token.as_ref().and_then(|bearer| {
        bearer.proof.left_ms(&access, bearer.id, time, now_ms).unwrap_or(Some(0))
    });
    let with_proof = |principal: shapes::Principal| shapes::Principal {
        expires_in_ms: principal.expires_in_ms.into_iter().chain(proof_left_ms).min(),
        ..principal
    };
    let principal = shapes::Principal::new(&access, app.token.as_ref(), time, app.tape.time_lags());
    found(&app, principal.map(with_proof))
}

pub(crate) async fn roles(Acting(app): Acting, uri: Uri) -> Answered {
    let (access, _) = table(&app, &uri)?;
    found(&app, Ok(shapes::Roles { roles: access.roles().map(Into::into).collect() }))
}

pub(crate) async fn role(Acting(app): Acting, uri: Uri) -> Answered {
    let (access, _) = table(&app, &uri)?;
    let name = name_in_path("role", &uri)?;
    let role = access.role(&name).map(|role| shapes::Role::from((&*name, role)));
    found(&app, role.ok_or(AccessError::NoSuchRole))
}

pub(crate) async fn put_role(Acting(app): Acting, request: Request) -> Answered {
    let uri = request.uri().clone();
    let (timeout, Object(new)) = read::<Object<shapes::NewRole>>(&app, request).await?;
    let name = name_in_path("role", &uri)?;
    let role = new.checked(&name)?;
    let body = shapes::Role::from((&*name, &role));
    app.note(|subjects| add_grants(&role, subjects));
    let reply = change(&app, AccessChange::PutRole(name, role), timeout).await?;
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

pub(crate) async fn delete_role(Acting(app): Acting, uri: Uri) -> Answered {
    delete(&app, &uri, AccessChange::DeleteRole(name_in_path("role", &uri)?)).await
}

/// Describes the live tokens that are wanted.
async fn described(
    app: &App,
    uri: &Uri,
    is_wanted: impl Fn(TokenId) -> bool,
) -> Result<Vec<tokens::Token>, Problem> {
    let (access, time) = table(app, uri)?;
    let uses = app.node.token_uses().await;
    let live = access.tokens().filter(|token| token.is_live(time) && is_wanted(token.id));
    let last_use = |id| uses.get(&id).copied().max(access.last_use(id));
    Ok(live.map(|token| tokens::token(token, last_use(token.id), time, now_ms())).collect())
}

pub(crate) async fn tokens(Acting(app): Acting, uri: Uri) -> Answered {
    found(&app, Ok(tokens::Tokens { tokens: described(&app, &uri, |_| true).await? }))
}

pub(crate) async fn token(Acting(app): Acting, uri: Uri) -> Answered {
    let id = number_in_path(&uri, 4, "id")?;
    found(
        &app,
        described(&app, &uri, |other| other == id).await?.pop().ok_or(AccessError::NoSuchToken),
    )
}

pub(crate) async fn create_token(Acting(app): Acting, request: Request) -> Answered {
    let (timeout, Object(new)) = read::<Object<tokens::NewToken>>(&app, request).await?;
    let (secret, hash) = new_secret()?;
    let (new, binding) = new.checked(hash)?;
    app.note(|subjects| {
        subjects.add("name", new.name.as_bytes());
        new.roles.iter().for_each(|role| subjects.add("role", role.as_bytes()));
        if let Some(Binding { issuer, claims }) = &binding {
            subjects.add("issuer", issuer.as_bytes());
            claims.iter().for_each(|(name, value)| {
                subjects.add("claim", format!("{name}={value}").as_bytes());
            });
        }
    });
    let (asked, token) = match binding {
        Some(binding) => (AccessChange::CreateBound(new, binding), String::new()),
        None => (AccessChange::CreateToken(new), secret),
    };
    let reply = change(&app, asked, timeout).await?;
    let body = tokens::CreatedToken { id: reply.index, token, index: reply.index };
    let mut response = json::response(StatusCode::CREATED, &body);
    locate(&mut response, &format!("/v1/auth/tokens/{}", reply.index));
    Ok(stamped(response, &reply))
}

pub(crate) async fn rotate(Acting(app): Acting, request: Request) -> Answered {
    let (parts, body) = request.into_parts();
    let timeout = Params::parse(parts.uri.query(), CHANGE)?.timeout()?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let asked = match body.is_empty() {
        true => tokens::Rotation::default(),
        false => json::parse::<Object<_>>(&body, json::JsonBounds::of(&app.config))?.0,
    };
    let (token, hash) = new_secret()?;
    let id = number_in_path(&parts.uri, 4, "id")?;
    let rotation = asked.checked(hash)?;
    app.note(|subjects| subjects.add("grace_ms", rotation.grace_ms.to_string().as_bytes()));
    let reply = change(&app, AccessChange::Rotate(id, rotation), timeout).await?;
    let body = tokens::RotatedToken { id, token, index: reply.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

pub(crate) async fn revoke(Acting(app): Acting, uri: Uri) -> Answered {
    delete(&app, &uri, AccessChange::Revoke(number_in_path(&uri, 4, "id")?)).await
}

/// Returns a new secret and its hash.
fn new_secret() -> Result<(String, Hash), Problem> {
    secret::generate().map_err(|e| {
        tracing::error!("no token can be made without random numbers: {e}");
        Problem::of_query(Refusal::Internal)
    })
}
