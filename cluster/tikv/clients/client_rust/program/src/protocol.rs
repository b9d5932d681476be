//! The frames and messages of docs/clients.md#the-driver-protocol.

use std::collections::HashMap;
use std::io::{self, Read, Write as _};
use std::sync::mpsc::Receiver;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tikv_client::{BoundRange, KvPair, Value};
use tokio::time::Instant;

pub const VERSION: u64 = 1;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Request {
    pub op: String,
    pub id: u64,
    pub client: u64,
    pub txn: u64,
    timeout_ms: u64,
    pub writes: Vec<Write>,
    keys: Vec<ByteBuf>,
    values: Vec<ByteBuf>,
    pub expected: Option<ByteBuf>,
    start: ByteBuf,
    end: ByteBuf,
    limit: u64,
    pub ts: u64,
    pub pessimistic: bool,
    pub commit: String,
    pub pd: Vec<String>,
    pub cacert: String,
    pub cert: String,
    pub key: String,
    pub keyspace: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Write {
    pub op: String,
    pub key: ByteBuf,
    pub value: ByteBuf,
}

impl Request {
    /// The end of the time limit, for a request that arrives now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.timeout_ms)
    }

    pub fn ends_transaction(&self) -> bool {
        matches!(self.op.as_str(), "commit" | "rollback")
    }

    pub fn keys(&self) -> Vec<Vec<u8>> {
        self.keys.iter().map(|key| key.to_vec()).collect()
    }

    pub fn values(&self) -> Vec<Value> {
        self.values.iter().map(|value| value.to_vec()).collect()
    }

    pub fn range(&self) -> BoundRange {
        if self.end.is_empty() {
            (self.start.to_vec()..).into()
        } else {
            (self.start.to_vec()..self.end.to_vec()).into()
        }
    }

    pub fn limit(&self) -> u32 {
        self.limit.try_into().unwrap_or(u32::MAX)
    }
}

#[derive(Serialize)]
pub struct Reply {
    pub id: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub start_ts: u64,
    #[serde(flatten)]
    pub answer: Option<Answer>,
    #[serde(flatten)]
    pub failure: Option<Failure>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Reply {
    pub fn new(request: &Request, start_ts: u64, outcome: Outcome) -> Reply {
        let failure = outcome.as_ref().err().cloned();
        Reply { id: request.id, start_ts, answer: outcome.ok(), failure }
    }
}

pub type Outcome<T = Answer> = Result<T, Failure>;

/// The fields of a reply that reports an error.
#[derive(Clone, Serialize)]
pub struct Failure {
    pub error: &'static str,
    pub message: String,
}

/// The fields of a reply that reports a success.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Answer {
    Done {},
    Hello { version: u64, library: &'static str, library_version: &'static str, can: Vec<&'static str> },
    Values { values: Vec<Option<ByteBuf>> },
    Pairs { keys: Vec<ByteBuf>, values: Vec<ByteBuf> },
    Timestamp { ts: u64 },
    Committed { commit_ts: u64 },
    Swapped { swapped: bool },
}

impl Answer {
    pub fn values(values: impl IntoIterator<Item = Option<Value>>) -> Answer {
        Answer::Values { values: values.into_iter().map(|value| value.map(ByteBuf::from)).collect() }
    }

    /// One value for each key of the request. The library returns only the keys that exist, in any order.
    pub fn by_key(request: &Request, pairs: impl IntoIterator<Item = KvPair>) -> Answer {
        let found: HashMap<Vec<u8>, Value> = pairs.into_iter().map(|pair| (pair.0.into(), pair.1)).collect();
        Answer::values(request.keys.iter().map(|key| found.get(key.as_slice()).cloned()))
    }

    pub fn pairs(pairs: impl IntoIterator<Item = KvPair>) -> Answer {
        let (keys, values) = pairs.into_iter().map(|pair| (ByteBuf::from(pair.0), ByteBuf::from(pair.1))).unzip();
        Answer::Pairs { keys, values }
    }
}

/// Reads the next frame. Returns nothing at the end of the input.
pub fn read_frame(input: &mut impl Read) -> Option<Vec<Request>> {
    let mut length = [0; 4];
    input.read_exact(&mut length).ok()?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    input.read_exact(&mut body).ok()?;
    Some(rmp_serde::from_slice(&body).expect("a frame is an array of requests"))
}

/// Writes a frame for each reply whose request had an `id`.
pub fn write_replies(replies: Receiver<Reply>) -> io::Result<()> {
    for reply in replies.iter().filter(|reply| reply.id != 0) {
        let body = rmp_serde::to_vec_named(&[reply]).expect("every reply can be encoded");
        let mut output = io::stdout().lock();
        output.write_all(&(body.len() as u32).to_be_bytes())?;
        output.write_all(&body)?;
        output.flush()?;
    }
    Ok(())
}
