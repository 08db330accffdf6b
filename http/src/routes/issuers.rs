//! `/v1/auth/issuers`: the issuers of JWTs.

use super::auth::{Answered, change, delete, found, name_in_path, table};
use super::cluster::read;
use super::{Acting, App, stamped};
use crate::json::{self, Object, issuers as shapes};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use copycat_protocol::access::{AccessChange, AccessError, Issuer};

fn shown(app: &App, name: &str, issuer: &Issuer) -> shapes::Issuer {
    shapes::Issuer::new(name, issuer, app.node.failure_of_issuer(name))
}

pub(crate) async fn list(Acting(app): Acting, uri: Uri) -> Answered {
    let (access, _) = table(&app, &uri)?;
    let issuers = access.issuers().map(|(name, issuer)| shown(&app, name, issuer)).collect();
    found(&app, Ok(shapes::Issuers { issuers }))
}

/// Anybody may ask this, so it costs the leader nothing, and works without one.
pub(crate) async fn sign_in(Acting(app): Acting, uri: Uri) -> Answered {
    let (access, _) = table(&app, &uri)?;
    found(&app, Ok(shapes::SignIn::from(&*access)))
}

pub(crate) async fn one(Acting(app): Acting, uri: Uri) -> Answered {
    let (access, _) = table(&app, &uri)?;
    let name = name_in_path("issuer", &uri)?;
    let issuer = access.issuer(&name).map(|issuer| shown(&app, &name, issuer));
    found(&app, issuer.ok_or(AccessError::NoSuchIssuer))
}

pub(crate) async fn put(Acting(app): Acting, request: Request) -> Answered {
    let uri = request.uri().clone();
    let (timeout, Object(new)) = read::<Object<shapes::NewIssuer>>(&app, request).await?;
    let name = name_in_path("issuer", &uri)?;
    let keys = new.jwks.as_ref().map(copycat_server::node::public_keys).transpose();
    let (new, options) = new.checked(keys.map_err(|why| Problem::bad_request("jwks", why))?)?;
    app.note(|subjects| {
        subjects.add("url", new.url.as_bytes());
        subjects.add("audience", new.audience.as_bytes());
    });
    let put = AccessChange::put_issuer(name.clone(), new.clone(), options.clone());
    let reply = change(&app, put, timeout).await?;
    app.node.await_keys(&name).await;
    // Without a leader, this server may not know its own change yet.
    let known = app.node.table().0.issuer(&name).filter(|it| it.index >= reply.index).cloned();
    let issuer = known.unwrap_or_else(|| Issuer::new(new, options, None, reply.index).into());
    Ok(stamped(json::response(StatusCode::OK, &shown(&app, &name, &issuer)), &reply))
}

pub(crate) async fn remove(Acting(app): Acting, uri: Uri) -> Answered {
    let name = name_in_path("issuer", &uri)?;
    delete(&app, &uri, AccessChange::DeleteIssuer(name)).await
}
