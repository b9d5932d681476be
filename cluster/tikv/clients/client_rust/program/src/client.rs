//! A client of the library, and its calls outside of transactions.

use std::sync::Arc;

use tikv_client::{Config, RawClient, Timestamp, TimestampExt, TransactionClient, TransactionOptions};
use tokio::sync::{OnceCell, OwnedRwLockReadGuard, RwLock};

use crate::errors::{refused, unknown_operation};
use crate::protocol::{Answer, Outcome, Request};

const MAX_ANSWER: usize = 64 << 20; // bytes; the default of 4 MiB is too small for scans of long values

/// Carries out a read. `Snapshot` and `Transaction` have the same methods, but no common trait.
macro_rules! read {
    ($reader:expr, $request:expr) => {
        match $request.op.as_str() {
            "get" => {
                let mut values = Vec::new();
                for key in $request.keys() {
                    values.push($reader.get(key).await?);
                }
                Ok(Answer::values(values))
            }
            "batch-get" => Ok(Answer::by_key($request, $reader.batch_get($request.keys()).await?)),
            "scan" => Ok(Answer::pairs($reader.scan($request.range(), $request.limit()).await?)),
            "scan-reverse" => Ok(Answer::pairs($reader.scan_reverse($request.range(), $request.limit()).await?)),
            other => Err(unknown_operation(other)),
        }
    };
}
pub(crate) use read;

/// What `hello` has said about the cluster.
#[derive(Clone, Default)]
pub struct Settings {
    pd: Vec<String>,
    config: Config,
}

impl Settings {
    pub fn new(hello: &Request) -> Outcome<Settings> {
        let mut config = Config::default().with_grpc_max_decoding_message_size(MAX_ANSWER);
        if !hello.cacert.is_empty() {
            if hello.cert.is_empty() {
                return Err(refused("client-rust uses TLS only with a client certificate: add --cert and --key"));
            }
            config = config.with_security(&hello.cacert, &hello.cert, &hello.key);
        }
        if !hello.keyspace.is_empty() {
            config = config.with_keyspace(&hello.keyspace);
        }
        Ok(Settings { pd: hello.pd.clone(), config })
    }
}

/// Connects at its first use.
#[derive(Default)]
pub struct Client {
    settings: Settings,
    transactional: OnceCell<TransactionClient>,
    raw: OnceCell<RawClient>,
    users: Arc<RwLock<()>>,
}

impl Client {
    pub fn new(settings: Settings) -> Client {
        Client { settings, ..Client::default() }
    }

    /// Delays `close` until the result is dropped.
    pub fn keep_open(&self) -> OwnedRwLockReadGuard<()> {
        self.users.clone().try_read_owned().expect("a client that closes gets no more requests")
    }

    pub async fn transactional(&self) -> Outcome<&TransactionClient> {
        let connect = || TransactionClient::new_with_config(self.settings.pd.clone(), self.settings.config.clone());
        Ok(self.transactional.get_or_try_init(connect).await?)
    }

    async fn raw(&self) -> Outcome<RawClient> {
        let connect = || RawClient::new_with_config(self.settings.pd.clone(), self.settings.config.clone());
        Ok(self.raw.get_or_try_init(connect).await?.with_atomic_for_cas())
    }

    pub async fn carry_out(&self, request: &Request) -> Outcome {
        match request.op.as_str() {
            "timestamp" => {
                let now = self.transactional().await?.current_timestamp().await?;
                Ok(Answer::Timestamp { ts: now.version() })
            }
            "get" | "batch-get" | "scan" | "scan-reverse" => {
                let options = TransactionOptions::new_optimistic();
                let mut snapshot = self.transactional().await?.snapshot(Timestamp::from_version(request.ts), options);
                read!(snapshot, request)
            }
            "close" => {
                let _alone = self.users.write().await;
                Ok(Answer::Done {})
            }
            op if op.starts_with("raw-") => call_raw(self.raw().await?, request).await,
            other => Err(unknown_operation(other)),
        }
    }
}

async fn call_raw(raw: RawClient, request: &Request) -> Outcome {
    let (keys, values) = (request.keys(), request.values());
    let done = |()| Answer::Done {};
    Ok(match request.op.as_str() {
        "raw-get" => Answer::values([raw.get(keys[0].clone()).await?]),
        "raw-batch-get" => Answer::by_key(request, raw.batch_get(keys).await?),
        "raw-scan" => Answer::pairs(raw.scan(request.range(), request.limit()).await?),
        "raw-put" => raw.put(keys[0].clone(), values[0].clone()).await.map(done)?,
        "raw-batch-put" => raw.batch_put(keys.into_iter().zip(values)).await.map(done)?,
        "raw-delete" => raw.delete(keys[0].clone()).await.map(done)?,
        "raw-cas" => {
            let expected = request.expected.as_ref().map(|value| value.to_vec()).filter(|value| !value.is_empty());
            match raw.compare_and_swap(keys[0].clone(), expected, values[0].clone()).await? {
                (_, true) => Answer::Swapped { swapped: true },
                (found, false) => Answer::values([found]),
            }
        }
        other => return Err(unknown_operation(other)),
    })
}
