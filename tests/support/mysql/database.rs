//! A MySQL or MariaDB database dedicated to one test.

use std::ops::Deref;

use super::super::services::Services;
use super::super::topic;
use super::{Server, Session};

/// A fresh database and a root session in it. Dropping it removes the database, and the shared
/// broker's topics whose names start with its name.
pub struct Database {
    pub name: String,
    session: Session,
    pub server: Server,
}

impl Database {
    pub async fn create(server: &Server) -> Self {
        // Short, because the names of locks and users are derived from it.
        let name = format!("t_{:.12}", uuid::Uuid::new_v4().simple().to_string());
        let session = server.root().await;
        (session.execute(&format!("CREATE DATABASE {name}; USE {name}"))).await;
        Self {
            name,
            session,
            server: server.clone(),
        }
    }

    /// Opens an additional root session in this database.
    pub async fn open_session(&self) -> Session {
        let session = self.server.root().await;
        session.execute(&format!("USE {}", self.name)).await;
        session
    }

    /// Replaces the session, for use after a server restart.
    pub async fn reconnect(&mut self) {
        self.session = self.open_session().await;
    }

    /// Continues on a server that has a copy of this database.
    pub async fn move_to(&mut self, server: &Server) {
        self.server = server.clone();
        self.reconnect().await;
    }
}

impl Deref for Database {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.session
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let (server, name) = (self.server.clone(), self.name.clone());
        let cleanup = async move {
            topic::delete_with_prefix(&Services::without_postgres().kafka, &name).await;
            if server.is_shared() {
                // An open transaction of the test would block the DROP.
                let root = server.root().await;
                let sql =
                    format!("SELECT id FROM information_schema.processlist WHERE db = '{name}'");
                for id in root.query(&sql).await.into_iter().flatten().flatten() {
                    let _ = root.try_execute(&format!("KILL {id}")).await;
                }
                // So would a prepared XA transaction, which outlives its session.
                let limits = "SET lock_wait_timeout = 2, innodb_lock_wait_timeout = 2";
                let _ = (root.try_execute(&format!("{limits}; DROP DATABASE {name}"))).await;
            }
        };
        let cleanup = std::thread::spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(cleanup);
        });
        let _ = cleanup.join();
    }
}
