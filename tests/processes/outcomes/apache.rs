//! Builds the commands that run Apache's servers, for the tests that also work with them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The folder with the jars of a release, which `tests/apache/run untidy` fetches.
const JARS_VARIABLE: &str = "RMQ_TEST_APACHE";

const JAVA_OPTIONS: &[&str] = &[
    "--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
    "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/java.lang=ALL-UNNAMED",
    "-Xmx256m",
    "-XX:MaxDirectMemorySize=1g",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
];
const BROKER_SETTINGS: &str = "
brokerIP1=127.0.0.1
brokerIP2=127.0.0.1
bindAddress=127.0.0.1
mappedFileSizeTimerLog=4194304
maxHashSlotNum=500
maxIndexNum=2000
maxMessageSize=500000
waitTimeMillsInSendQueue=60000
osPageCacheBusyTimeOutMills=60000
";

#[derive(Clone, PartialEq)]
pub struct Apache {
    jars: PathBuf,
}

impl Apache {
    pub fn from_variable() -> Option<Self> {
        std::env::var_os(JARS_VARIABLE).map(|jars| Self { jars: jars.into() })
    }

    pub fn name_server(&self, home: &Path, port: u16) -> Command {
        self.server(home, "namesrv.NamesrvStartup", &format!("listenPort={port}\n"))
    }

    pub fn broker(&self, home: &Path, port: u16, settings: &[String]) -> Command {
        let store = home.join("store");
        let own = [
            format!("listenPort={port}"),
            format!("haListenPort={}", port + 1),
            format!("storePathRootDir={}", store.display()),
            format!("storePathCommitLog={}", store.join("commitlog").display()),
        ];
        let text = [BROKER_SETTINGS, &own.join("\n"), &settings.join("\n")].join("\n");
        self.server(home, "broker.BrokerStartup", &text)
    }

    fn server(&self, home: &Path, class: &str, settings: &str) -> Command {
        let conf = home.join("conf");
        fs::create_dir_all(&conf).unwrap();
        fs::write(conf.join("server.conf"), settings).unwrap();
        for name in ["logback_broker.xml", "logback_namesrv.xml"] {
            fs::write(conf.join(name), r#"<configuration><root level="OFF"/></configuration>"#)
                .unwrap();
        }

        let mut command = Command::new("java");
        command.args(JAVA_OPTIONS).arg(format!("-Duser.home={}", home.display()));
        command.arg("-cp").arg(self.jars.join("*")).arg(format!("org.apache.rocketmq.{class}"));
        command.arg("-c").arg(conf.join("server.conf"));
        command.env("ROCKETMQ_HOME", home).stdin(Stdio::null()).stdout(Stdio::null());
        command
    }
}
