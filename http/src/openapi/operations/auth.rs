//! The operations on roles, tokens and issuers.

use super::{JSON, ONCE, Operation, shape};
use crate::openapi::errors::{
    AUTH, BACKEND, JSON_BODY, LEVELLED, NO_ISSUER, NO_ROLE, NO_TOKEN, TIMED,
};
use crate::routes::cluster;

const ROLE: &str = "/v1/auth/roles/{role}";
const TOKEN: &str = "/v1/auth/tokens/{id}";
const ISSUER: &str = "/v1/auth/issuers/{issuer}";

fn read(path: &'static str, id: &'static str, summary: &'static str, answer: &str) -> Operation {
    Operation::new("get", path, id, summary)
        .takes(cluster::READ, &[])
        .answers(200, "As this server knows it.", vec![(JSON, shape(answer))])
        .fails(&[TIMED])
}

fn change(
    method: &'static str,
    path: &'static str,
    id: &'static str,
    summary: &'static str,
) -> Operation {
    Operation::new(method, path, id, summary)
        .takes(cluster::CHANGE, &[])
        .fails(&[BACKEND, TIMED, AUTH])
}

pub(super) fn all() -> Vec<Operation> {
    vec![
        change("post", "/v1/auth", "switch_auth", "Turns tokens on or off")
            .about(
                "Turning them on needs every member, and creates the first token, with the role \
                 `admin`. Sessions that were registered before belong to no token, and expire.",
            )
            .body(JSON, shape("AuthSwitch"))
            .answers(200, "Done.", vec![(JSON, shape("AuthSwitched"))])
            .fails(&[JSON_BODY]),
        read("/v1/auth/self", "get_principal", "The caller and its rights", "Principal"),
        read("/v1/auth/roles", "list_roles", "All roles", "Roles"),
        read(ROLE, "get_role", "A role", "Role").fails(&[NO_ROLE]),
        change("put", ROLE, "put_role", "Creates or replaces a role")
            .about("Its tokens have the new rights from the index of the answer on.")
            .body(JSON, shape("NewRole"))
            .answers(200, "The role.", vec![(JSON, shape("Role"))])
            .fails(&[JSON_BODY]),
        change("delete", ROLE, "delete_role", "Deletes a role that no token has")
            .answers(200, "Deleted.", vec![(JSON, shape("AuthChanged"))])
            .fails(&[NO_ROLE]),
        read("/v1/auth/tokens", "list_tokens", "All tokens, without their secrets", "Tokens"),
        change("post", "/v1/auth/tokens", "create_token", "Creates a token")
            .about("The cluster keeps only a hash of the secret.")
            .body(JSON, shape("NewToken"))
            .answers(201, "The token.", vec![(JSON, shape("CreatedToken"))])
            .stamped(&["Location"])
            .fails(&[JSON_BODY, NO_ROLE, NO_ISSUER, LEVELLED]),
        read(TOKEN, "get_token", "A token, without its secret", "Token").fails(&[NO_TOKEN]),
        change("delete", TOKEN, "revoke_token", "Revokes a token")
            .about(
                "No command of the token takes effect after the response's index. Its sessions \
                 cannot be kept alive, and expire.",
            )
            .takes(cluster::CHANGE, ONCE)
            .answers(200, "Revoked.", vec![(JSON, shape("AuthChanged"))])
            .fails(&[NO_TOKEN]),
        change("post", "/v1/auth/tokens/{id}/rotate", "rotate_token", "Gives a token a new secret")
            .about(
                "Its sessions, locks and idempotency keys go on. Its earlier secrets end after the \
                 grace period, and so do the streams and waits that use them.",
            )
            .maybe(JSON, shape("Rotation"))
            .answers(200, "The secret.", vec![(JSON, shape("RotatedToken"))])
            .fails(&[JSON_BODY, NO_TOKEN, LEVELLED]),
        read("/v1/auth/issuers", "list_issuers", "All issuers of JWTs", "Issuers"),
        read(ISSUER, "get_issuer", "An issuer of JWTs", "Issuer").fails(&[NO_ISSUER]),
        change("put", ISSUER, "put_issuer", "Creates or replaces an issuer of JWTs")
            .about("It is stored even if its keys cannot be fetched now, which `error` then tells.")
            .body(JSON, shape("NewIssuer"))
            .answers(200, "The issuer.", vec![(JSON, shape("Issuer"))])
            .fails(&[JSON_BODY, LEVELLED]),
        change("delete", ISSUER, "delete_issuer", "Deletes an issuer to which no token is bound")
            .answers(200, "Deleted.", vec![(JSON, shape("AuthChanged"))])
            .fails(&[NO_ISSUER, LEVELLED]),
    ]
}
