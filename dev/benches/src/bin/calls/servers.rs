//! The servers of all rivals, in a child process.

use rumormill::Secret;
use rumormill_benches::{Outcome, process::Process, report::print_line, usage::cpu_time};
use tokio::{
    io::{AsyncReadExt, stdin},
    time::Instant,
};

use crate::{bare, bare_quinn, load::sink, options::threads, ours};

/// The argument with which the program has to call [`serve`].
pub(crate) const SERVE: &str = "--serve";

/// The addresses of the servers, which end when this is dropped.
pub(crate) struct Servers {
    pub(crate) secret: Secret,
    pub(crate) tcp: String,
    pub(crate) quic: String,
    pub(crate) echo: String,
    pub(crate) tls: String,
    pub(crate) quinn: String,
    #[cfg(feature = "tonic")]
    pub(crate) grpc: String,
    #[cfg(feature = "tarpc")]
    pub(crate) tarpc: String,
    #[cfg(feature = "tarpc")]
    pub(crate) tarpc_tls: String,
    process: Process,
}

/// The figures of one round of calls.
pub(crate) struct Round {
    /// Calls a second.
    pub(crate) rate: f64,
    /// The CPU time of both processes for one call, in µs.
    pub(crate) cpu: f64,
}

impl Servers {
    /// Starts the servers on as many worker threads as this runtime has.
    pub(crate) fn start() -> Outcome<Self> {
        let mut process = Process::start(&[SERVE, "--threads", &threads()])?;
        let mut next = || -> Outcome<String> {
            let line = Some(process.line()?).filter(|line| !line.is_empty());
            Ok(line.ok_or("the server has not started")?)
        };
        Ok(Self {
            secret: next()?.parse()?,
            tcp: next()?,
            quic: next()?,
            echo: next()?,
            tls: next()?,
            quinn: next()?,
            #[cfg(feature = "tonic")]
            grpc: next()?,
            #[cfg(feature = "tarpc")]
            tarpc: next()?,
            #[cfg(feature = "tarpc")]
            tarpc_tls: next()?,
            process,
        })
    }

    /// Runs calls to these servers, which return their rate, and adds their CPU time.
    pub(crate) async fn round(&self, rate: impl Future<Output = Outcome<f64>>) -> Outcome<Round> {
        let cpu =
            || -> Outcome<_> { Ok(cpu_time(std::process::id())? + cpu_time(self.process.id())?) };
        let before = cpu()?;
        let start = Instant::now();
        let rate = rate.await?;
        let calls = rate * start.elapsed().as_secs_f64();
        Ok(Round { rate, cpu: cpu()?.saturating_sub(before).as_secs_f64() * 1e6 / calls })
    }
}

/// Prints each field of [`Servers`] in a line, and runs the servers until the standard input ends.
pub(crate) async fn serve() -> Outcome {
    let secret = Secret::generate();
    let tcp = ours::serve("tcp://127.0.0.1:0", &secret).await?;
    let quic = ours::serve("quic://127.0.0.1:0", &secret).await?;
    print_line(&secret.reveal())?;
    print_line(&tcp.addresses()[0])?;
    print_line(&quic.addresses()[0])?;
    print_line(&bare::serve_echo().await?)?;
    print_line(&bare::serve_tls(sink).await?)?;
    print_line(&bare_quinn::serve()?)?;
    #[cfg(feature = "tonic")]
    print_line(&crate::grpc::serve()?)?;
    #[cfg(feature = "tarpc")]
    {
        print_line(&bare::serve(crate::tarpc_peer::serve).await?)?;
        print_line(&bare::serve_tls(crate::tarpc_peer::serve).await?)?;
    }
    stdin().read_to_end(&mut Vec::new()).await?;
    Ok(())
}
