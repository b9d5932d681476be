//! Puts the library's errors into the protocol's words. Only the library decides whether a commit is undetermined.

use tikv_client::Error;
use tokio::time::{Instant, timeout_at};

use crate::protocol::{Failure, Outcome, Request};

pub const UNDETERMINED: &str = "undetermined";
const MAX_MESSAGE: usize = 240; // characters

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        // `Display` omits the causes. `Debug` has them, among many empty fields.
        let text = format!("{error:?}");
        let is_empty = |field: &&str| !field.contains('{') && (field.ends_with(": None") || field.ends_with(": \"\""));
        let fields: Vec<&str> = text.split(", ").filter(|field| !is_empty(field)).collect();
        Failure { error: word(&error, &text), message: fields.join(", ").chars().take(MAX_MESSAGE).collect() }
    }
}

/// This names only variants that the forks have, too.
fn word(error: &Error, text: &str) -> &'static str {
    match error {
        Error::UndeterminedError(_) => UNDETERMINED,
        Error::PessimisticLockError { inner, .. } => word(inner, text),
        Error::ExtractedErrors(all) | Error::MultipleKeyErrors(all) if !all.is_empty() => word(&all[0], text),
        _ if text.contains("DefaultNotFound") => "lost-value",
        _ if text.contains("LockNotFound") || text.contains("RolledBack") => "rolled-back",
        Error::DuplicateKeyInsertion => "key-exists",
        Error::KeyError(key) if key.already_exist.is_some() => "key-exists",
        Error::KeyError(key) if key.conflict.is_some() => "write-conflict",
        Error::KeyError(key) if key.deadlock.is_some() => "deadlock",
        Error::KeyError(key) if key.locked.is_some() || key.txn_not_found.is_some() => "lock-timeout",
        Error::ResolveLockError { .. } => "lock-timeout",
        Error::UnsupportedMode | Error::MaxScanLimitExceeded { .. } => "refused",
        Error::Grpc(_) | Error::GrpcAPI(_) | Error::RegionError(_) | Error::LeaderNotFound { .. } => "unavailable",
        Error::InternalError { .. } | Error::Channel(_) | Error::RegionForKeyNotFound { .. } => "unavailable", // PD
        _ => "aborted",
    }
}

pub fn refused(message: &str) -> Failure {
    Failure { error: "refused", message: message.to_owned() }
}

pub fn unknown_operation(op: &str) -> Failure {
    refused(&format!("the driver has no operation {op:?} here"))
}

pub fn timed_out(request: &Request) -> Failure {
    let writes = matches!(request.op.as_str(), "commit" | "raw-put" | "raw-batch-put" | "raw-delete" | "raw-cas");
    let error = if writes { UNDETERMINED } else { "unavailable" };
    Failure { error, message: "client-rust did not return within the time limit".to_owned() }
}

/// Cancels a call at the deadline. The tasks that the library has spawned for it go on, as in any application.
pub async fn in_time<T>(request: &Request, deadline: Instant, call: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    timeout_at(deadline, call).await.unwrap_or_else(|_| Err(timed_out(request)))
}
