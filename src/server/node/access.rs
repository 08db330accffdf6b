//! Recognising callers by their tokens.

use super::Node;
use crate::access_cache::{ASK_EVERY, Checker};
use crate::clock;
use crate::engine::machine::{Ask, Outcome};
use crate::engine::sessions::Submit;
use crate::engine::{Consistency, Index};
use crate::requests::{Refusal, Reply, Request};
use async_channel::{Receiver, Sender};
use copycat_protocol::access::secret;
use copycat_protocol::access::{
    ANONYMOUS, AWAITED, Access, AccessChange, AccessError, Bearer, ClusterRight, ForwardedCaller,
    Hash, MEMBER, Proof, Right, Rights, SECRET_PREFIX, Space, SubjectId, Token, TokenId,
};
use copycat_protocol::codec::Decoder;
use copycat_protocol::format::Feature;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Code, ConfigurationError, OLDEST_LEVEL};
use copycat_runtime as runtime;
use futures_lite::future::or;
use std::sync::Arc;
use std::time::Duration;

/// The time for which a caller waits for the leader's table, before this server's own decides.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a message of a stream. The dashboard is promised one each second.
const STREAM_TIMEOUT: Duration = Duration::from_millis(400);
/// The interval at which a caller with an unknown token looks for a new leader.
const ELECTION_CHECK: Duration = Duration::from_millis(50);
/// The least grace of a rotation of the last administrator. If its reply is lost, the old secret
/// must last long enough to rotate again.
const LAST_ADMIN_GRACE_MS: u64 = 60_000;

/// The token of a caller, if it is known, and whether the caller is let in.
type Verdict = (Option<Bearer>, Result<(), Refusal>);

/// A caller that waits for the leader's table.
pub(super) type TableWaiter = Sender<Result<(), Refusal>>;

impl Node {
    /// Returns a handle for one connection, whose requests are those of a token.
    pub fn acting(&self, bearer: &Bearer) -> Result<Arc<Self>, Refusal> {
        let connected = self
            .access_cache
            .connect(bearer.tokens())
            .inspect_err(|_| _ = self.monitor.meter.hit(Limit::TokenConnections))
            .map_err(Refusal::Access)?;
        Ok(Arc::new(Self { _connected: Some(Arc::new(connected)), ..self.acting_once(bearer) }))
    }

    /// Works like [`acting`](Self::acting) for a single request, which counts as no connection.
    pub fn acting_once(&self, bearer: &Bearer) -> Self {
        Self { token: bearer.id, proof: bearer.proof.clone(), ..self.clone() }
    }

    /// Returns a handle without a token, for work that outlasts a caller.
    #[cfg(feature = "jwt")]
    pub(crate) fn for_anybody(&self) -> Arc<Self> {
        Arc::new(Self { token: ANONYMOUS, proof: Proof::Lasting, _connected: None, ..self.clone() })
    }

    /// Returns the tokens of this handle's callers, the oldest first.
    pub(crate) fn tokens(&self) -> &[TokenId] {
        self.proof.tokens(&self.token)
    }

    /// Returns the rights of this handle's callers by a table, unless their credential has ended.
    pub(crate) fn rights<'a>(
        &self,
        access: &'a Access,
        time: u64,
    ) -> Result<Rights<'a>, AccessError> {
        self.proof.left_ms(access, self.token, time, clock::wall_ms)?;
        access.rights_of(self.tokens(), time)
    }

    /// Returns whether a token of this handle's callers is live, but their secret or JWT is not, or
    /// whether their JWT may match a token by now that would grant what was refused.
    pub(crate) fn needs_new_proof(&self, error: AccessError) -> bool {
        let (access, time) = self.access_cache.table();
        if let (Proof::Jwt(jwt), Code::Forbidden) = (&self.proof, error.code()) {
            return access.tokens().any(|token| token.id > jwt.table && token.binding().is_some());
        }
        matches!(error, AccessError::BadToken | AccessError::BadJwt(_))
            && self.token != ANONYMOUS
            && access.rights_of(self.tokens(), time).is_ok()
            && (self.rights(&access, time).is_err()
                || access.token(self.token).is_some_and(|it| it.secret() > self.signer().secret))
    }

    /// Returns the callers of this handle, as other members must know them.
    pub(super) fn signer(&self) -> ForwardedCaller {
        let secret = match &self.proof {
            Proof::Jwt(jwt) if Feature::People.is_in(self.used_level()) => {
                return jwt.caller.clone().into();
            }
            Proof::Secret(secret) => *secret,
            // A certificate outlasts the rotations of its token.
            Proof::Lasting if !matches!(self.token, ANONYMOUS | MEMBER) => {
                self.access_cache.table().0.token(self.token).map_or(0, |token| token.secret())
            }
            Proof::Lasting | Proof::Jwt(_) => 0,
        };
        ForwardedCaller { token: self.token, secret, jwt: None }
    }

    /// Returns the token with which this handle's callers change roles and tokens.
    fn admin_signer(&self) -> ForwardedCaller {
        let signer = self.signer();
        if signer.jwt.is_none() {
            return signer;
        }
        let (access, time) = self.access_cache.table();
        let mut tokens = self.rights(&access, time).into_iter().flat_map(Rights::by_token);
        let admin = tokens.find(|(_, rights)| rights.cluster() == ClusterRight::Admin);
        admin.map_or(self.token, |(id, _)| id).into()
    }

    /// Returns the number that stands for the owner of a caller's sessions and idempotency keys.
    #[must_use]
    pub fn owner_id(&self, bearer: &Bearer) -> u64 {
        let subject = bearer.subject_id().filter(|_| Feature::People.is_in(self.used_level()));
        subject.map_or(bearer.id, SubjectId::number)
    }

    /// Counts a request against its token's rate.
    pub fn count(&self, token: &Token) -> Result<(), AccessError> {
        let counted = self.access_cache.count(token, clock::monotonic());
        counted.inspect_err(|_| _ = self.monitor.meter.hit(Limit::TokenRate))
    }

    /// Returns a handle with all rights, for the server itself or the embedding program.
    pub async fn own(self: &Arc<Self>) -> Arc<Self> {
        if self.access_cache.is_due(Checker::Engine, clock::monotonic) {
            let _ = self.refresh_if_led().await;
        }
        match self.access_cache.table().0.is_enabled() {
            true => Arc::new(Self { token: MEMBER, proof: Proof::Lasting, ..Self::clone(self) }),
            false => self.clone(),
        }
    }

    /// Checks this handle's token by this server's table.
    pub(crate) fn check(&self, need: ClusterRight) -> Result<(), Refusal> {
        let (access, time) = self.access_cache.table();
        let rights = self.rights(&access, time);
        rights.and_then(|rights| rights.check_cluster(need)).map_err(Refusal::Access)
    }

    /// Returns whether this handle's token may learn the members. A client with a session needs
    /// them to change servers.
    pub fn may_know_members(&self) -> bool {
        let (access, time) = self.access_cache.table();
        let rights = self.rights(&access, time);
        rights.is_ok_and(|it| it.sessions() || it.check_cluster(ClusterRight::Read).is_ok())
    }

    /// Returns whether this handle's token has a right to a name, by this server's table.
    pub(crate) fn allows(&self, space: Space, name: &[u8], right: Right) -> bool {
        let (access, time) = self.access_cache.table();
        self.rights(&access, time).and_then(|rights| rights.check(space, name, right)).is_ok()
    }

    /// Returns whether a caller may take backups, by this server's table.
    pub(crate) fn may_back_up(&self, bearer: &Bearer) -> bool {
        let (access, time) = self.access_cache.table();
        access.rights_of(bearer.tokens(), time).is_ok_and(Rights::backup)
    }

    /// Returns whether a caller may take backups and nothing else.
    pub fn may_only_back_up(&self, bearer: &Bearer) -> bool {
        let (access, time) = self.access_cache.table();
        access.rights_of(bearer.tokens(), time).is_ok_and(Rights::is_backup_only)
    }

    /// Checks this handle's token for a query of a state at or above `index`. Returns the lowest
    /// index whose state may answer it.
    pub(crate) fn admit_query(&self, index: Index) -> Result<Index, Refusal> {
        let index = self.index_of(index);
        if self.token == ANONYMOUS {
            return Ok(index);
        }
        // The log time of an idle state stands still, so it would not end the token.
        self.check(ClusterRight::None)?;
        // An older state may not know the token yet.
        Ok(index.max(self.access_cache.confirmed().unwrap_or(0)))
    }

    /// Adds this handle's token to a request, and turns the ids of sessions into indexes.
    pub(super) fn sign(&self, mut request: Request) -> Result<Request, Refusal> {
        match &mut request {
            Request::Submit(Submit::KeepAlive(it)) => {
                it.event_index = self.index_of(it.event_index);
            }
            Request::Query { index, .. } => *index = self.admit_query(*index)?,
            _ => {}
        }
        Ok(match request {
            _ if self.token == ANONYMOUS => request,
            Request::Submit(submit) => {
                // A connection or a wait outlasts its JWT, of which the leader knows nothing.
                if let Proof::Jwt(_) = self.proof {
                    let (access, time) = self.access_cache.table();
                    let left = self.proof.left_ms(&access, self.token, time, clock::wall_ms);
                    left.map_err(Refusal::Access)?;
                }
                let is_access = matches!(submit, Submit::Access(_));
                Request::Submit(submit.by(if is_access {
                    self.admin_signer()
                } else {
                    self.signer()
                }))
            }
            Request::Query { consistency, index, ask } => {
                Request::Query { consistency, index, ask: ask.by(self.signer()) }
            }
            Request::Change(_) | Request::Transfer(_) => request,
        })
    }

    /// Brings this server's table up to date by a linearizable read.
    pub async fn refresh(&self, timeout: Duration) -> Result<(), Refusal> {
        let ask = Ask::Access { known: self.access_cache.confirmed() };
        let query = Request::Query { consistency: Consistency::Linearizable, index: 0, ask };
        let bytes = match self.inbox.ask(query, timeout).await {
            Ok(Reply { output: Outcome::Output(bytes), .. }) => bytes,
            other => return other.and(Err(Refusal::Internal)),
        };
        let mut from = Decoder::new(&bytes);
        let time = from.take().map_err(|_| Refusal::Internal)?;
        let access = (!from.is_empty()).then(|| Access::load(&mut from)).transpose();
        self.access_cache.learn(access.map_err(|_| Refusal::Internal)?, time);
        Ok(())
    }

    /// Does the same with a short timeout, and shares the read with other callers.
    pub async fn refresh_if_led(&self) -> Result<(), Refusal> {
        if !self.views.has_leader() {
            return Err(Refusal::NoLeader);
        }
        let (reply, answer) = async_channel::bounded(1);
        self.table_waiters.0.try_send(reply).map_err(|_| Refusal::ShuttingDown)?;
        let answer = runtime::timeout(LEADER_TIMEOUT, answer.recv()).await;
        answer.map_err(|_| Refusal::NoLeader)?.unwrap_or(Err(Refusal::ShuttingDown))
    }

    /// Asks the leader for its table until `ended` is closed: for callers, and regularly while this
    /// server has no current state.
    ///
    /// One question is under way at a time, so callers without rights cannot overload the leader.
    /// Those who come meanwhile share the next one, since no answer may be older than its caller.
    pub(crate) async fn ask_for_tokens(self: Arc<Self>, ended: Receiver<()>) {
        let waiting = || std::iter::from_fn(|| self.table_waiters.1.try_recv().ok());
        let ask = async {
            loop {
                let first = runtime::timeout(ASK_EVERY, self.table_waiters.1.recv()).await;
                let table_waiters: Vec<_> = first.into_iter().flatten().chain(waiting()).collect();
                if !table_waiters.is_empty()
                    || self.views.has_leader()
                        && self.access_cache.is_due(Checker::Engine, clock::monotonic)
                {
                    let refreshed = self.refresh(LEADER_TIMEOUT).await;
                    self.access_cache.note_asked(refreshed.is_ok(), clock::monotonic());
                    for waiter in table_waiters {
                        let _ = waiter.try_send(refreshed.clone());
                    }
                }
            }
        };
        let _ = or(ended.recv(), ask).await;
        self.table_waiters.1.close();
        waiting().for_each(drop);
    }

    /// Checks this handle's token for a wait or a stream, which outlives the check of its request.
    pub(super) async fn check_again(&self, need: ClusterRight) -> Result<(), Refusal> {
        if self.access_cache.is_due(Checker::AccessCache, clock::monotonic) {
            let _ = runtime::timeout(STREAM_TIMEOUT, self.refresh_if_led()).await;
        }
        self.check(need)
    }

    /// Recognises a caller by its secret or JWT, checks its right to the cluster, and counts its
    /// request. A caller with a token is refused only after a look at the leader's table.
    pub async fn admit(&self, secret: Option<&str>, need: ClusterRight) -> Verdict {
        #[cfg(feature = "jwt")]
        if let Some(jwt) = secret.filter(|it| copycat_protocol::access::is_jwt(it)) {
            return self.admit_jwt(jwt, need).await;
        }
        let hash = secret.map(secret::hash);
        let is_ours = secret.is_some_and(|secret| secret.starts_with(SECRET_PREFIX));
        let find = hash.map(|hash| {
            move |access: &Access, _| {
                let token = access.find(&hash)?.clone();
                Some(Bearer { proof: Proof::Secret(token.secret_with(&hash)), token })
            }
        });
        self.admit_by(find, is_ours, need).await
    }

    /// While tokens are off, a JWT is meant for a proxy.
    #[cfg(feature = "jwt")]
    async fn admit_jwt(&self, jwt: &str, need: ClusterRight) -> Verdict {
        let bearer = match self.known_jwt(jwt) {
            Some(bearer) => Some(bearer),
            None if self.access_cache.is_open() => None,
            None => match Box::pin(self.recognise_jwt(jwt)).await {
                Err(refusal) if self.access_cache.table().0.is_enabled() => {
                    return (None, Err(refusal));
                }
                recognised => recognised.ok(),
            },
        };
        // Below that level, an entry can name only one token.
        if let Some(&[first, second, ..]) = bearer.as_ref().map(Bearer::tokens)
            && !Feature::People.is_in(self.used_level())
        {
            let fault = copycat_protocol::access::JwtFault::Ambiguous(first, second);
            return (None, Err(Refusal::Access(AccessError::BadJwt(fault))));
        }
        let is_ours = bearer.is_some() || !self.access_cache.is_open();
        let find = |access: &Access, _| {
            let is_known = |&id: &TokenId| access.token(id).is_some();
            bearer.clone().filter(|bearer| bearer.tokens().iter().any(is_known))
        };
        self.admit_by(Some(find), is_ours, need).await
    }

    /// Waits for the end of an election or of this server's start, but not for that of an outage.
    pub(crate) async fn await_leader(&self) {
        let elected = async {
            while !self.views.has_leader() {
                runtime::sleep(ELECTION_CHECK).await;
            }
        };
        let outage = async {
            let _ = self.views.started().recv().await;
            self.views.outage().await;
        };
        let _ = runtime::timeout(LEADER_TIMEOUT, or(elected, outage)).await;
    }

    /// Works like [`admit`](Self::admit) for any credential. `find` looks up its token at a log
    /// time, and `is_ours` is true if a newer table could have one.
    pub async fn admit_by(
        &self,
        find: Option<impl Fn(&Access, u64) -> Option<Bearer>>,
        is_ours: bool,
        need: ClusterRight,
    ) -> Verdict {
        let check_caller = || {
            let (access, time) = self.access_cache.table();
            let token = find.as_ref().and_then(|find| find(&access, time));
            let rights = match &token {
                None if self.access_cache.awaits_tokens() => Err(AccessError::NoToken),
                None if find.is_some() && access.is_enabled() => Err(AccessError::BadToken),
                None => access.rights(ANONYMOUS, time),
                Some(bearer) => bearer
                    .proof
                    .left_ms(&access, bearer.id, time, clock::wall_ms)
                    .and_then(|_| access.rights_of(bearer.tokens(), time)),
            };
            (token, rights.and_then(|rights| rights.check_cluster(need)))
        };
        let (mut token, mut verdict) = check_caller();
        // A secret that has ended must not use up the rate of its successor.
        let has_ended = verdict.is_err_and(|error| error.code() == Code::Unauthenticated);
        if let Some(Err(error)) = token.as_ref().filter(|_| !has_ended).map(|it| self.count(it)) {
            return (token, Err(Refusal::Access(error)));
        }
        // The token may have been created just now, or while this server was down.
        if is_ours && token.is_none() && !self.views.has_leader() {
            Box::pin(self.await_leader()).await;
        }
        let doubted = token.is_none() || verdict.is_err() || need == ClusterRight::Admin;
        // Tokens may have been turned on while this server was away, and its log has values.
        let insists = need == ClusterRight::Admin
            && token.is_none()
            && verdict.is_ok()
            && !self.access_cache.is_open();
        let is_passed_on = need == ClusterRight::None && verdict.is_ok();
        let last = if is_passed_on { Checker::Engine } else { Checker::AccessCache };
        if insists || is_ours && doubted || self.access_cache.is_due(last, clock::monotonic) {
            let refreshed = if insists {
                self.refresh(LEADER_TIMEOUT).await
            } else {
                self.refresh_if_led().await
            };
            (token, verdict) = check_caller();
            if refreshed.is_err() && token.is_none() {
                let is_unsure = self.access_cache.confirmed().is_none();
                let may_be_new = is_ours && (verdict.is_err() || is_unsure);
                let knows_nothing = insists && is_unsure && self.view().matched_of == 0;
                if may_be_new || knows_nothing {
                    return (None, Err(Refusal::NoLeader));
                }
            }
        }
        // Tokens are about to be turned on, and this may be the first one. The caller should retry.
        let is_unclaimed = || {
            let (access, _) = self.access_cache.table();
            verdict.is_err() && (access.is_unclaimed() || access.find(&AWAITED).is_some())
        };
        if is_ours && (verdict == Err(AccessError::NoToken) || is_unclaimed()) {
            return (None, Err(Refusal::NoLeader));
        }
        (token, verdict.map_err(Refusal::Access))
    }

    /// Sends a request that carries no token, if the leader's table makes the caller an
    /// administrator. This server's own may be old, and the request would wait for a leader.
    pub async fn administer(&self, request: Request, timeout: Duration) -> Result<Reply, Refusal> {
        let begun = std::time::Instant::now();
        self.refresh(timeout).await?;
        self.check(ClusterRight::Admin)?;
        self.ask(request, timeout.saturating_sub(begun.elapsed())).await
    }

    /// Changes roles or tokens. This server's table has the change when the reply arrives, unless
    /// the leader was lost in between.
    pub async fn change_access(
        &self,
        change: AccessChange,
        timeout: Duration,
    ) -> Result<Reply, Refusal> {
        // A leader of the previous release could not even decode it.
        if change.level() > self.used_level().max(OLDEST_LEVEL) {
            return Err(Refusal::Configuration(ConfigurationError::LevelTooLow(change.level())));
        }
        if let AccessChange::Rotate(id, rotation) = &change
            && rotation.grace_ms < LAST_ADMIN_GRACE_MS
            && self.access_cache.table().0.is_last_admin(*id)
        {
            return Err(Refusal::Access(AccessError::ShortGrace));
        }
        let reply = self.submit(Submit::Access(Box::new(change)), timeout).await?;
        let _ = self.refresh_if_led().await;
        Ok(reply)
    }

    /// Turns tokens on, however long it takes to find a leader. Returns the secret of the first
    /// token, or `None` if that is somebody else's or `supplied`.
    ///
    /// The supplied hash counts only if tokens were never on: its token may have been revoked.
    pub async fn enable_tokens(
        self: &Arc<Self>,
        supplied: Option<Hash>,
    ) -> Result<Option<String>, Refusal> {
        let (secret, hash) = secret::generate().map_err(|_| Refusal::Internal)?;
        loop {
            let mut step = self.refresh(LEADER_TIMEOUT).await;
            let (access, _) = self.access_cache.table();
            let first = supplied.filter(|_| takes_supplied(&access));
            if step.is_ok() && access.is_enabled() && !access.is_unclaimed() {
                if supplied.is_some_and(|hash| access.find(&hash).is_none()) {
                    tracing::info!(
                        "server {}: the supplied admin token is ignored: it was revoked, or the \
                         cluster began with another",
                        self.id()
                    );
                }
                return Ok(access.find(&hash).map(|_| secret));
            }
            if step.is_ok() {
                let change = AccessChange::Enable(first.unwrap_or(hash));
                step = self.own().await.change_access(change, LEADER_TIMEOUT).await.map(drop);
            }
            match step {
                Ok(()) => return Ok(first.is_none().then_some(secret)),
                Err(end @ (Refusal::ShuttingDown | Refusal::Configuration(_))) => return Err(end),
                Err(_) => runtime::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Returns, once there is a leader, whether tokens could be turned on only with a new secret.
    pub async fn needs_new_token(self: &Arc<Self>, is_supplied: bool) -> Result<bool, Refusal> {
        loop {
            match self.refresh(LEADER_TIMEOUT).await {
                Ok(()) => break,
                Err(Refusal::ShuttingDown) => return Err(Refusal::ShuttingDown),
                Err(_) => runtime::sleep(Duration::from_millis(100)).await,
            }
        }
        let (access, _) = self.access_cache.table();
        let is_on = access.is_enabled() && !access.is_unclaimed();
        Ok(!is_on && !(is_supplied && takes_supplied(&access)))
    }

    /// Returns whether a caller without a token is certain to be let in.
    pub fn is_open(&self) -> bool {
        self.access_cache.is_open()
    }

    /// Works like [`admit`](Self::admit) for a request that takes or downloads a backup.
    pub async fn admit_to_backup(
        &self,
        secret: Option<&str>,
    ) -> (Option<Bearer>, Result<(), Refusal>) {
        // A backup has all data, so the caller's token must be as current as an administrator's.
        let (token, verdict) = self.admit(secret, ClusterRight::Admin).await;
        let is_granted = matches!(verdict, Err(Refusal::Access(AccessError::Cluster(_))))
            && token.as_ref().is_some_and(|token| self.may_back_up(token));
        (token, if is_granted { Ok(()) } else { verdict })
    }

    /// Returns the roles and tokens as this server knows them, and the log time.
    pub fn table(&self) -> (Arc<Access>, u64) {
        self.access_cache.table()
    }

    /// Returns whether all callers are refused until tokens are on.
    #[must_use]
    pub fn awaits_tokens(&self) -> bool {
        self.access_cache.awaits_tokens()
    }

    /// Returns a channel that closes when that table changes.
    #[must_use]
    pub fn next_table(&self) -> Receiver<()> {
        self.access_cache.next_change()
    }
}

/// Returns whether a supplied secret may become the first token. A later one may have been revoked.
fn takes_supplied(access: &Access) -> bool {
    access.index() == 0 || access.is_unclaimed()
}
