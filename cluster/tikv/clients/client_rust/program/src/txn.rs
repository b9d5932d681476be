//! Transactions. Each request has a task, which takes the transaction over from the task of the previous request.

use std::collections::HashSet;
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};

use tikv_client::{CheckLevel, TimestampExt, Transaction, TransactionOptions};
use tokio::sync::OwnedRwLockReadGuard;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::client::{Client, read};
use crate::errors::{UNDETERMINED, in_time, refused, timed_out, unknown_operation};
use crate::protocol::{Answer, Outcome, Reply, Request, Write};

/// A transaction's last request.
pub struct Turn {
    /// Yields the transaction, or the error of `begin`.
    task: JoinHandle<Outcome<Txn>>,
    /// A request must report this even if its time ends before it gets the transaction.
    start_ts: Arc<OnceLock<u64>>,
}

struct Txn {
    inner: Transaction,
    pessimistic: bool,
    written: HashSet<Vec<u8>>,
    _client: OwnedRwLockReadGuard<()>,
}

pub fn begin(client: Arc<Client>, request: Request) -> Turn {
    let (deadline, open) = (request.deadline(), client.keep_open());
    let start_ts = Arc::new(OnceLock::new());
    let shared_ts = start_ts.clone();
    let task = tokio::spawn(async move {
        let begin = async { Ok(client.transactional().await?.begin_with_options(options(&request)?).await?) };
        let inner = in_time(&request, deadline, begin).await?;
        shared_ts.get_or_init(|| inner.start_timestamp().version());
        Ok(Txn { inner, pessimistic: request.pessimistic, written: HashSet::new(), _client: open })
    });
    Turn { task, start_ts }
}

pub fn not_open() -> Turn {
    Turn { task: tokio::spawn(async { Err(refused("the transaction is not open")) }), start_ts: Arc::default() }
}

fn options(begin: &Request) -> Outcome<TransactionOptions> {
    let new = if begin.pessimistic { TransactionOptions::new_pessimistic } else { TransactionOptions::new_optimistic };
    let options = new().drop_check(CheckLevel::None); // a time limit may end a transaction at any point
    match begin.commit.as_str() {
        "" | "two-phase" => Ok(options),
        "async" => Ok(options.use_async_commit()),
        "one-phase" => Ok(options.use_async_commit().try_one_pc()), // keys in several regions commit asynchronously
        other => Err(unknown_operation(other)),
    }
}

/// Carries out a request after the previous one, and replies by its deadline.
pub fn follow(mut previous: Turn, request: Request, replies: Sender<Reply>) -> Turn {
    let (deadline, start_ts) = (request.deadline(), previous.start_ts.clone());
    let task = tokio::spawn(async move {
        let reply = |outcome| drop(replies.send(Reply::new(&request, *previous.start_ts.get().unwrap_or(&0), outcome)));
        let Ok(joined) = timeout_at(deadline, &mut previous.task).await else {
            reply(Err(timed_out(&request)));
            previous.task.await.expect("no task is cancelled")?.inner.rollback().await?;
            return Err(timed_out(&request));
        };
        let mut state = joined.expect("no task is cancelled");
        match &mut state {
            Ok(txn) => reply(txn.serve(&request, deadline).await),
            Err(_) if request.op == "rollback" => reply(Ok(Answer::Done {})),
            Err(failure) => reply(Err(failure.clone())),
        }
        state
    });
    Turn { task, start_ts }
}

impl Txn {
    async fn serve(&mut self, request: &Request, deadline: Instant) -> Outcome {
        let outcome = in_time(request, deadline, self.carry_out(request)).await;
        if request.op == "commit" && outcome.as_ref().is_err_and(|failure| failure.error != UNDETERMINED) {
            // The library leaves the locks of a failed commit to the application.
            let _ = timeout_at(deadline, self.inner.rollback()).await;
        }
        outcome
    }

    async fn carry_out(&mut self, request: &Request) -> Outcome {
        if request.op == "rollback" {
            self.inner.rollback().await?;
            return Ok(Answer::Done {});
        }
        for write in &request.writes {
            self.write(write).await?;
        }
        match request.op.as_str() {
            "lock" => self.lock(request).await,
            "commit" => Ok(Answer::Committed { commit_ts: self.inner.commit().await?.map_or(0, |ts| ts.version()) }),
            _ => read!(self.inner, request),
        }
    }

    async fn write(&mut self, write: &Write) -> Outcome<()> {
        let (key, value) = (write.key.to_vec(), write.value.to_vec());
        match write.op.as_str() {
            "put" => self.inner.put(key, value).await?,
            "insert" => self.inner.insert(key, value).await?,
            "delete" => self.inner.delete(key).await?,
            other => return Err(unknown_operation(other)),
        }
        self.written.insert(write.key.to_vec());
        Ok(())
    }

    async fn lock(&mut self, request: &Request) -> Outcome {
        if !self.pessimistic {
            self.inner.lock_keys(request.keys()).await?;
            return Ok(Answer::Done {});
        }
        // A write has locked its key already, and a read for update would return the committed value in its place.
        let (own, others): (Vec<_>, Vec<_>) = request.keys().into_iter().partition(|key| self.written.contains(key));
        let mut pairs = self.inner.batch_get_for_update(others).await?;
        pairs.extend(self.inner.batch_get(own).await?);
        Ok(Answer::by_key(request, pairs))
    }
}
