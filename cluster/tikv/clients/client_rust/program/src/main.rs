//! The driver of client-rust; see docs/clients.md#the-driver-protocol.
//!
//! It uses the library as an application would, with its default timeouts and retries, and corrects no result.

mod client;
mod errors;
mod protocol;
mod txn;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::{io, panic, process, thread};

use client::{Client, Settings};
use errors::in_time;
use protocol::{Answer, Outcome, Reply, Request};

/// The library refuses `raw-batch-delete` in its atomic mode.
const CAN: &str = "optimistic pessimistic two-phase async one-phase insert lock snapshot scan scan-reverse \
                   tls keyspace raw-get raw-batch-get raw-scan raw-put raw-batch-put raw-delete raw-cas";
const THREADS: usize = 2; // several drivers share the machine with the servers
const STACK: usize = 16 << 20; // bytes; unoptimised futures are large

struct Server {
    settings: Settings,
    clients: HashMap<u64, Arc<Client>>,
    transactions: HashMap<u64, txn::Turn>,
    replies: Sender<Reply>,
}

impl Server {
    /// Starts the work of a request, and never waits.
    fn dispatch(&mut self, request: Request) {
        match request.op.as_str() {
            "hello" => {
                let outcome = self.hello(&request);
                let _ = self.replies.send(Reply::new(&request, 0, outcome));
            }
            "begin" => {
                let client = self.client(&request);
                self.transactions.insert(request.txn, txn::begin(client, request));
            }
            _ if request.txn != 0 => self.continue_transaction(request),
            _ => self.call_client(request),
        }
    }

    fn hello(&mut self, request: &Request) -> Outcome {
        self.settings = Settings::new(request)?;
        Ok(Answer::Hello {
            version: protocol::VERSION,
            library: "client-rust",
            library_version: option_env!("LIBRARY_VERSION").unwrap_or("unknown"), // build.py sets it
            can: CAN.split_whitespace().collect(),
        })
    }

    fn client(&mut self, request: &Request) -> Arc<Client> {
        self.clients.entry(request.client).or_insert_with(|| Arc::new(Client::new(self.settings.clone()))).clone()
    }

    fn continue_transaction(&mut self, request: Request) {
        let (number, is_last) = (request.txn, request.ends_transaction());
        let previous = self.transactions.remove(&number).unwrap_or_else(txn::not_open);
        let turn = txn::follow(previous, request, self.replies.clone());
        if !is_last {
            self.transactions.insert(number, turn);
        }
    }

    fn call_client(&mut self, request: Request) {
        let (client, deadline, replies) = (self.client(&request), request.deadline(), self.replies.clone());
        if request.op == "close" {
            self.clients.remove(&request.client);
        }
        tokio::spawn(async move {
            let outcome = in_time(&request, deadline, client.carry_out(&request)).await;
            let _ = replies.send(Reply::new(&request, 0, outcome));
        });
    }
}

/// Writes the library's warnings to the standard error.
struct Logger;

impl log::Log for Logger {
    fn enabled(&self, metadata: &log::Metadata) -> bool {
        metadata.level() <= log::max_level()
    }

    fn log(&self, record: &log::Record) {
        eprintln!("{} {}: {}", record.level(), record.target(), record.args());
    }

    fn flush(&self) {}
}

fn main() -> io::Result<()> {
    // The panic of any task ends the driver, and is the last thing in its log.
    panic::set_hook(Box::new(|panic| {
        let _alone = io::stderr().lock();
        eprintln!("{panic}");
        process::exit(101);
    }));
    log::set_logger(&Logger).expect("this is the only logger");
    log::set_max_level(log::LevelFilter::Warn);

    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(THREADS).thread_stack_size(STACK).enable_all().build()?;
    let _context = runtime.enter();
    let (replies, outbox) = mpsc::channel();
    thread::spawn(|| protocol::write_replies(outbox));

    let settings = Settings::default();
    let mut server = Server { settings, clients: HashMap::new(), transactions: HashMap::new(), replies };
    while let Some(requests) = protocol::read_frame(&mut io::stdin()) {
        requests.into_iter().for_each(|request| server.dispatch(request));
    }
    process::exit(0) // without waiting for the library's tasks
}
