//! The routes on roles, tokens and issuers.

use super::Needs;
use super::Shape;
use super::errors::{AUTH, JSON_BODY, LEVELLED, NO_ISSUER, NO_ROLE, NO_TOKEN, NODE, TIMED};
use super::{JSON, ONCE, Route, shape};
use crate::json;
use crate::routes::auth;
use crate::routes::cluster;
use crate::routes::issuers;
use axum::http::Method;

const ROLE: &str = "/v1/auth/roles/{role}";
const TOKEN: &str = "/v1/auth/tokens/{id}";
const ISSUER: &str = "/v1/auth/issuers/{issuer}";

fn read(path: &'static str, id: &'static str, summary: &'static str, answer: Shape) -> Route {
    Route::new(Method::GET, path, id, summary)
        .takes(cluster::READ, &[])
        .answers(200, "As this server knows it.", vec![(JSON, answer)])
        .fails(&[TIMED])
}

fn change(method: Method, path: &'static str, id: &'static str, summary: &'static str) -> Route {
    Route::new(method, path, id, summary).takes(cluster::CHANGE, &[]).fails(&[NODE, TIMED, AUTH])
}

pub(super) fn all() -> Vec<Route> {
    vec![
        change(Method::POST, "/v1/auth", "switch_auth", "Turns tokens on or off")
            .to(auth::switch, Needs::Admin)
            .about(
                "Turning them on needs every member, and creates the first token, with the role \
                 `admin`. Sessions that were registered before belong to no token, and expire.",
            )
            .body(JSON, shape::<json::auth::AuthSwitch>())
            .answers(200, "Done.", vec![(JSON, shape::<json::auth::AuthSwitched>())])
            .fails(&[JSON_BODY]),
        read(
            "/v1/auth/self",
            "get_principal",
            "The caller and its rights",
            shape::<json::auth::Principal>(),
        )
        .to(auth::own, Needs::Token),
        read(
            "/v1/auth/sign-in",
            "get_sign_in",
            "The ways to sign in",
            shape::<json::issuers::SignIn>(),
        )
        .to(issuers::sign_in, Needs::Nothing)
        .about("The issuers whose own login the dashboard offers. It needs no token."),
        read("/v1/auth/roles", "list_roles", "All roles", shape::<json::auth::Roles>())
            .to(auth::roles, Needs::Admin),
        read(ROLE, "get_role", "A role", shape::<json::auth::Role>())
            .to(auth::role, Needs::Admin)
            .fails(&[NO_ROLE]),
        change(Method::PUT, ROLE, "put_role", "Creates or replaces a role")
            .to(auth::put_role, Needs::Admin)
            .about("Its tokens have the new rights from the index of the answer on.")
            .body(JSON, shape::<json::auth::NewRole>())
            .answers(200, "The role.", vec![(JSON, shape::<json::auth::Role>())])
            .fails(&[JSON_BODY]),
        change(Method::DELETE, ROLE, "delete_role", "Deletes a role that no token has")
            .to(auth::delete_role, Needs::Admin)
            .answers(200, "Deleted.", vec![(JSON, shape::<json::auth::AuthChanged>())])
            .fails(&[NO_ROLE]),
        read(
            "/v1/auth/tokens",
            "list_tokens",
            "All tokens, without their secrets",
            shape::<json::tokens::Tokens>(),
        )
        .to(auth::tokens, Needs::Admin),
        change(Method::POST, "/v1/auth/tokens", "create_token", "Creates a token")
            .to(auth::create_token, Needs::Admin)
            .about("The cluster keeps only a hash of the secret.")
            .body(JSON, shape::<json::tokens::NewToken>())
            .answers(201, "The token.", vec![(JSON, shape::<json::tokens::CreatedToken>())])
            .stamped(&["Location"])
            .fails(&[JSON_BODY, NO_ROLE, NO_ISSUER, LEVELLED]),
        read(TOKEN, "get_token", "A token, without its secret", shape::<json::tokens::Token>())
            .to(auth::token, Needs::Admin)
            .fails(&[NO_TOKEN]),
        change(Method::DELETE, TOKEN, "revoke_token", "Revokes a token")
            .to(auth::revoke, Needs::Admin)
            .about(
                "No command of the token takes effect after the response's index. Its sessions \
                 cannot be kept alive, and expire.",
            )
            .takes(cluster::CHANGE, ONCE)
            .answers(200, "Revoked.", vec![(JSON, shape::<json::auth::AuthChanged>())])
            .fails(&[NO_TOKEN]),
        change(
            Method::POST,
            "/v1/auth/tokens/{id}/rotate",
            "rotate_token",
            "Gives a token a new secret",
        )
        .to(auth::rotate, Needs::Admin)
        .about(
            "Its sessions, locks and idempotency keys go on. Its earlier secrets end after the \
                 grace period, and so do the streams and waits that use them.",
        )
        .maybe(JSON, shape::<json::tokens::Rotation>())
        .answers(200, "The secret.", vec![(JSON, shape::<json::tokens::RotatedToken>())])
        .fails(&[JSON_BODY, NO_TOKEN, LEVELLED]),
        read(
            "/v1/auth/issuers",
            "list_issuers",
            "All issuers of JWTs",
            shape::<json::issuers::Issuers>(),
        )
        .to(issuers::list, Needs::Admin),
        read(ISSUER, "get_issuer", "An issuer of JWTs", shape::<json::issuers::Issuer>())
            .to(issuers::one, Needs::Admin)
            .fails(&[NO_ISSUER]),
        change(Method::PUT, ISSUER, "put_issuer", "Creates or replaces an issuer of JWTs")
            .to(issuers::put, Needs::Admin)
            .about("It is stored even if its keys cannot be fetched now, which `error` then tells.")
            .body(JSON, shape::<json::issuers::NewIssuer>())
            .answers(200, "The issuer.", vec![(JSON, shape::<json::issuers::Issuer>())])
            .fails(&[JSON_BODY, LEVELLED]),
        change(
            Method::DELETE,
            ISSUER,
            "delete_issuer",
            "Deletes an issuer to which no token is bound",
        )
        .to(issuers::remove, Needs::Admin)
        .answers(200, "Deleted.", vec![(JSON, shape::<json::auth::AuthChanged>())])
        .fails(&[NO_ISSUER, LEVELLED]),
    ]
}
