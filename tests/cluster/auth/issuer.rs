//! An issuer of JWTs on this machine, which can change its keys, hang and fail.

use super::Caller;
use crate::harness::PATIENCE;
use copycat_testkit::http::Answer;
use copycat_testkit::relay::relay;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{SystemTime, UNIX_EPOCH};

/// The bytes before the seed in a private key of Ed25519 (RFC 8410).
const PKCS8: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

pub(super) fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64()
}

#[derive(Clone)]
pub(super) struct Key {
    id: &'static str,
    private: EncodingKey,
}

impl Key {
    pub(super) fn new(id: &'static str) -> Self {
        static KEYS: AtomicU8 = AtomicU8::new(0);
        let seed = [KEYS.fetch_add(1, Ordering::Relaxed); 32];
        let private = EncodingKey::from_ed_der(&[&PKCS8[..], &seed].concat());
        Self { id, private }
    }

    pub(super) fn public(&self) -> Value {
        let mut key = json!(Jwk::from_encoding_key(&self.private, Algorithm::EdDSA).unwrap());
        key["kid"] = self.id.into();
        key
    }

    pub(super) fn sign(&self, claims: &Value) -> String {
        let header = Header { kid: Some(self.id.into()), ..Header::new(Algorithm::EdDSA) };
        encode(&header, claims, &self.private).unwrap()
    }
}

#[derive(Clone, Copy, Default)]
pub(super) enum Mood {
    #[default]
    Answers,
    Fails,
    Hangs,
}

#[derive(Default)]
pub(super) struct State {
    url: String,
    pub(super) keys: Vec<Key>,
    pub(super) mood: Mood,
    pub(super) requests: usize,
}

pub(super) struct Issuer {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

impl Issuer {
    pub(super) fn start() -> Self {
        let state = Arc::new(Mutex::new(State { keys: vec![Key::new("1")], ..State::default() }));
        let shared = Arc::clone(&state);
        let at = relay(move |request| {
            let mut state = shared.lock().unwrap();
            state.requests += 1;
            let body = match &*request.path {
                "/keys" => json!({ "keys": state.keys.iter().map(Key::public).collect::<Value>() }),
                _ => json!({ "issuer": state.url, "jwks_uri": format!("{}/keys", state.url) }),
            };
            let status = match state.mood {
                Mood::Answers => 200,
                Mood::Fails => 500,
                Mood::Hangs => {
                    drop(state);
                    std::thread::sleep(PATIENCE);
                    return None;
                }
            };
            Some(Answer { status, headers: Vec::new(), body: body.to_string().into() })
        });
        let url = format!("http://{at}");
        state.lock().unwrap().url.clone_from(&url);
        Self { url, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Names it `ci`, and binds a token with a role to the subject `job`. Returns the token's id.
    pub(super) fn admit(&self, admin: &Caller, role: &Value) -> u64 {
        let issuer = json!({ "url": self.url, "audience": "copycat" });
        admin.done(&format!("PUT /v1/auth/issuers/ci {issuer}"));
        admin.done(&format!("PUT /v1/auth/roles/job {role}"));
        let claims = json!({ "sub": "job" });
        admin
            .token(&json!({ "name": "job", "roles": ["job"], "issuer": "ci", "claims": claims }))
            .id
    }

    pub(super) fn claims(&self, seconds: f64) -> Value {
        let (iat, exp) = (now().floor(), (now() + seconds).ceil());
        json!({ "iss": self.url, "aud": ["copycat"], "sub": "job", "iat": iat, "exp": exp })
    }

    /// Returns a JWT by the last key that lasts so many seconds.
    pub(super) fn jwt(&self, seconds: f64) -> String {
        self.state().keys.last().unwrap().sign(&self.claims(seconds))
    }
}
