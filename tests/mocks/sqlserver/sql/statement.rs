//! Parses statements.

use super::super::permissions::{Permission, Verb, WHOLE_DATABASE, securable};
use super::super::table::{Column, Index};
use super::super::value::Value;
use super::Result;
use super::ast::{Expr, SchemaChange, Select, Statement, Test};
use super::lexer::Parser;

pub fn parse_batch(sql: &str) -> Result<Vec<Statement>> {
    let (mut parser, mut statements) = (Parser::new(sql)?, Vec::new());
    while parser.peek().is_some() {
        statements.push(parser.statement()?);
        parser.accept(";");
    }
    Ok(statements)
}

/// Returns whether a filtered index allows this predicate: a conjunction of comparisons of a column
/// with constants.
fn is_index_filter(predicate: &Expr) -> bool {
    let is_constant = |operand: &Expr| match operand {
        Expr::Call(name, operands) if name == "-" => {
            matches!(operands[..], [Expr::Literal(_), Expr::Literal(_)])
        }
        operand => matches!(operand, Expr::Literal(value) if !value.is_null()),
    };
    match predicate {
        Expr::Predicate(Test::And, operands) => operands.iter().all(is_index_filter),
        Expr::Predicate(Test::Not, operands) => {
            matches!(operands[0], Expr::Predicate(Test::IsNull, _)) && is_index_filter(&operands[0])
        }
        Expr::Predicate(Test::Compare(_) | Test::In | Test::IsNull, operands) => {
            matches!(operands[0], Expr::Column(..)) && operands[1..].iter().all(is_constant)
        }
        _ => false,
    }
}

impl Parser<'_> {
    fn statement(&mut self) -> Result<Statement> {
        Ok(if self.is_at("SELECT") {
            Statement::Select(self.select()?)
        } else if self.accept("UPDATE") {
            let mut target = Select::default();
            self.source(&mut target)?;
            self.expect("SET")?;
            target.items = self.list(|parser| {
                let column = parser.name()?;
                parser.expect("=")?;
                Ok((parser.value()?, column))
            })?;
            self.target_rows(&mut target)?;
            Statement::Update(target)
        } else if self.accept("DELETE") {
            self.accept("FROM");
            let mut target = Select::default();
            self.source(&mut target)?;
            self.target_rows(&mut target)?;
            Statement::Delete(target)
        } else if self.accept("INSERT INTO") {
            self.insert()?
        } else if self.accept("DECLARE") {
            let name = self.name()?;
            if self.accept("TABLE") {
                return Ok(Statement::Schema(name, self.table_definition()?));
            }
            let sql_type = self.sql_type()?;
            self.expect("=")?;
            Statement::Declare(name, Expr::Convert(sql_type, self.value()?.into(), 0))
        } else if self.accept("IF") {
            Statement::If(self.predicate()?, self.statement()?.into())
        } else if self.accept("BEGIN TRANSACTION") {
            Statement::Begin
        } else if self.accept("BEGIN") {
            let mut statements = Vec::new();
            while !self.accept("END") {
                statements.push(self.statement()?);
                self.accept(";");
            }
            Statement::Block(statements)
        } else if self.is_at("EXEC (") {
            self.expect("EXEC")?;
            match self.in_parentheses(Self::value)? {
                Expr::Literal(batch) => Statement::Block(parse_batch(&batch.to_string())?),
                _ => return self.syntax_error(),
            }
        } else if self.accept("GRANT") {
            Statement::Permissions(Verb::Grant, self.permissions("TO")?)
        } else if self.accept("DENY") {
            Statement::Permissions(Verb::Deny, self.permissions("TO")?)
        } else if self.accept("REVOKE") {
            Statement::Permissions(Verb::Revoke, self.permissions("FROM")?)
        } else if self.accept("COMMIT TRANSACTION") {
            Statement::Commit
        } else if self.accept("SAVE TRANSACTION") {
            self.name().map(|_| Statement::Save)?
        } else if self.accept("ROLLBACK TRANSACTION") {
            self.name().map(|_| Statement::RollBackToSavepoint)?
        } else if self.accept("SET LOCK_TIMEOUT") {
            self.value().map(|_| Statement::Ignored)?
        } else if self.accept("SET") {
            self.list(Self::name)?;
            self.word().map(|_| Statement::Ignored)?
        } else {
            let (table, change) = self.schema_change()?;
            Statement::Schema(table, change)
        })
    }

    /// Parses the rest of an `UPDATE` or `DELETE`, whose `FROM` clause can only repeat its target.
    fn target_rows(&mut self, target: &mut Select) -> Result<()> {
        if target.has_hint("FORCESEEK") {
            return self.syntax_error();
        }
        let name = target.alias.clone();
        if self.accept("FROM") {
            self.source(target)?;
        }
        if target.alias != name {
            return self.syntax_error();
        }
        target.filter = self.filter()?;
        Ok(())
    }

    fn permissions(&mut self, preposition: &str) -> Result<Vec<Permission>> {
        let columns = |parser: &mut Self| {
            parser
                .is_at("(")
                .then(|| parser.tuple(Self::name))
                .transpose()
        };
        let names = self.list(|parser| {
            let name = match parser.accept("VIEW DEFINITION") {
                true => "VIEW DEFINITION".to_owned(),
                false => parser.word()?,
            };
            Ok((name, columns(parser)?))
        })?;
        let securable = if self.accept("ON SCHEMA : :") {
            self.name()?
        } else if self.accept("ON") {
            securable(&self.table_name()?)
        } else {
            WHOLE_DATABASE.to_owned()
        };
        let common_columns = columns(self)?;
        self.expect(preposition)?;
        let (user, mut permissions) = (self.name()?, Vec::new());
        for (name, columns) in names {
            let columns = match columns.or(common_columns.clone()) {
                Some(names) => names.iter().map(|it| Some(it.to_lowercase())).collect(),
                None => vec![None],
            };
            permissions.extend(columns.into_iter().map(|column| Permission {
                user: user.clone(),
                securable: securable.clone(),
                name: name.clone(),
                column,
            }));
        }
        Ok(permissions)
    }

    fn insert(&mut self) -> Result<Statement> {
        let table = self.table_name()?;
        let columns = self
            .is_at("(")
            .then(|| self.tuple(Self::name))
            .transpose()?;
        let rows = match self.accept("VALUES") {
            true => self.list(|parser| {
                let items = parser.tuple(|parser| Ok((parser.value()?, String::new())))?;
                Ok(Select {
                    items,
                    ..Select::default()
                })
            })?,
            false => vec![self.select()?],
        };
        Ok(Statement::Insert(table, columns.unwrap_or_default(), rows))
    }

    /// Parses a default, and returns it with its definition in the catalog.
    fn default(&mut self) -> Result<(Expr, Option<String>)> {
        let (start, value) = (self.position, self.value()?);
        // The catalog puts a number in a second pair of parentheses.
        let text = match (self.text_since(start), &value) {
            (text, Expr::Literal(Value::Number(_))) => format!("(({text}))"),
            (text, Expr::Call(..)) => format!("({})", text.to_lowercase()),
            (text, _) => format!("({text})"),
        };
        Ok((value, Some(text)))
    }

    fn schema_change(&mut self) -> Result<(String, SchemaChange)> {
        if self.accept("CREATE TABLE") {
            return Ok((self.table_name()?, self.table_definition()?));
        }
        if self.accept("ALTER TABLE") {
            let table = self.table_name()?;
            let mut indexes = Vec::new();
            if self.accept("ALTER COLUMN") {
                return Ok((table, SchemaChange::AlterColumn(self.column(&mut indexes)?)));
            }
            self.expect("ADD")?;
            if self.accept("DEFAULT") {
                let default = self.default()?;
                self.expect("FOR")?;
                return Ok((table, SchemaChange::AddDefault(self.name()?, default)));
            }
            let columns = self.list(|parser| parser.column(&mut indexes))?;
            return Ok((table, SchemaChange::AddColumns(columns, indexes)));
        }
        if self.accept("DROP TABLE") {
            return Ok((self.table_name()?, SchemaChange::Drop));
        }
        if self.accept("EXEC sp_rename") {
            return match &self.list(Self::value)?[..] {
                [Expr::Literal(old), Expr::Literal(new)] => Ok((
                    old.to_string().replace("dbo.", ""),
                    SchemaChange::Rename(new.to_string()),
                )),
                [Expr::Literal(old), Expr::Literal(new), _column] => {
                    let old = old.to_string().replace("dbo.", "");
                    let Some((table, column)) = old.split_once('.') else {
                        return self.syntax_error();
                    };
                    let change = SchemaChange::RenameColumn(column.to_owned(), new.to_string());
                    Ok((table.to_owned(), change))
                }
                _ => self.syntax_error(),
            };
        }
        if self.accept("ALTER INDEX ALL ON") {
            let table = self.table_name()?;
            self.expect("SET ( ALLOW_ROW_LOCKS =")?;
            let is_allowed = self.word()? == "ON";
            self.expect(")")?;
            return Ok((table, SchemaChange::AllowRowLocks(is_allowed)));
        }
        if self.accept("DROP INDEX") {
            let name = self.name()?;
            self.expect("ON")?;
            return Ok((self.table_name()?, SchemaChange::DropIndex(name)));
        }
        self.expect("CREATE")?;
        let is_unique = self.accept("UNIQUE");
        self.expect("INDEX")?;
        let name = self.name()?;
        self.expect("ON")?;
        let (table, columns) = (self.table_name()?, self.tuple(Self::name)?);
        let included = self.accept("INCLUDE").then(|| self.tuple(Self::name));
        let mut index = Index {
            name,
            columns,
            included: included.transpose()?.unwrap_or_default(),
            is_unique,
            ..Index::default()
        };
        let start = self.position + 1;
        match self.filter()? {
            Some(filter) if !is_index_filter(&filter) => return self.syntax_error(),
            Some(_) => index.filter = Some(format!("({})", self.text_since(start))),
            None => {}
        }
        Ok((table, SchemaChange::CreateIndex(index)))
    }

    fn table_definition(&mut self) -> Result<SchemaChange> {
        let (mut columns, mut indexes) = (Vec::new(), Vec::new());
        self.tuple(|parser| {
            match parser.constraint() {
                Some(index) => indexes.push(Index {
                    columns: parser.tuple(Self::name)?,
                    ..index
                }),
                None => columns.push(parser.column(&mut indexes)?),
            }
            Ok(())
        })?;
        Ok(SchemaChange::Create(columns, indexes))
    }

    fn constraint(&mut self) -> Option<Index> {
        let is_primary = self.accept("PRIMARY KEY");
        (is_primary || self.accept("UNIQUE")).then(|| Index {
            name: format!("UQ_{}", self.position),
            is_primary,
            is_unique: true,
            ..Index::default()
        })
    }

    fn column(&mut self, indexes: &mut Vec<Index>) -> Result<Column> {
        let mut column = Column {
            name: self.name()?,
            sql_type: self.sql_type()?,
            is_nullable: true,
            is_identity: false,
            default: (Expr::Literal(Value::Null), None),
        };
        loop {
            if let Some(index) = self.constraint() {
                column.is_nullable &= !index.is_primary;
                indexes.push(Index {
                    columns: vec![column.name.clone()],
                    ..index
                });
            } else if self.accept("IDENTITY") {
                (column.is_identity, column.is_nullable) = (true, false);
            } else if self.accept("NOT NULL") {
                column.is_nullable = false;
            } else if self.accept("DEFAULT") {
                column.default = self.default()?;
            } else if !self.accept("NULL") {
                return Ok(column);
            }
        }
    }
}
