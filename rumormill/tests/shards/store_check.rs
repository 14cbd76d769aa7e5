//! `check_store` finds the defects that stores are likely to have.

use rumormill::testing::check_store;

use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    DeleteIgnoresVersion,
    DueHasNoLimit,
    DueIgnoresCursorKey,
    DueIsExclusive,
    DueIsOrderedByKey,
    DueLacksVersions,
    Hangs,
    InsertReplaces,
    KeysIgnoreCase,
    MissingRowHasVersion,
    NotAtomic,
    TimeHasSeconds,
    TimeIsNeverCleared,
    UpdateIgnoresVersion,
    UpdateInserts,
    UpdateKeepsVersion,
}

struct Defective(MemoryStore, Option<Defect>);

impl Defective {
    fn has(&self, defect: Defect) -> bool {
        self.1 == Some(defect)
    }

    fn key(&self, key: &str) -> String {
        if self.has(Defect::KeysIgnoreCase) { key.to_lowercase() } else { key.into() }
    }

    async fn version(&self, key: &str) -> Option<i64> {
        shards::Store::<u64>::load(&self.0, key).await.unwrap().1
    }
}

impl shards::Store<u64> for Defective {
    async fn load(&self, key: &str) -> Result<(u64, Option<i64>), StoreError> {
        self.0.set_fault(self.has(Defect::Hangs).then_some(StoreFault::Stalls));
        let (value, version) = self.0.load(&self.key(key)).await?;
        Ok((value, version.or_else(|| self.has(Defect::MissingRowHasVersion).then_some(0))))
    }

    async fn save(&self, key: &str, change: Change<'_, u64>) -> Result<SaveOutcome, StoreError> {
        let key = &self.key(key);
        let stored = self.version(key).await;
        let (value, mut expected, mut version, mut due_ms) = match change {
            Change::Insert { value, version, due_ms } => (value, None, version, due_ms),
            Change::Update { value, expected, version, due_ms } => {
                (value, Some(expected), version, due_ms)
            }
            Change::Delete { expected } => {
                let expected =
                    stored.filter(|_| self.has(Defect::DeleteIgnoresVersion)).unwrap_or(expected);
                return self.0.save(key, Change::<u64>::Delete { expected }).await;
            }
        };
        match (self.1, expected) {
            (Some(Defect::InsertReplaces), None) => expected = stored,
            (Some(Defect::NotAtomic), _) if stored == expected => {
                tokio::task::yield_now().await;
                expected = self.version(key).await;
            }
            (Some(Defect::TimeHasSeconds), _) => due_ms = due_ms.map(|ms| ms / 1000 * 1000),
            (Some(Defect::TimeIsNeverCleared), _) if key == "cleared" => due_ms = Some(1),
            (Some(Defect::UpdateIgnoresVersion), Some(_)) => expected = stored.or(expected),
            (Some(Defect::UpdateInserts), Some(_)) => expected = stored.and(expected),
            (Some(Defect::UpdateKeepsVersion), Some(expected)) => version = expected,
            _ => (),
        }
        let change = match expected {
            None => Change::Insert { value, version, due_ms },
            Some(expected) => Change::Update { value, expected, version, due_ms },
        };
        self.0.save(key, change).await
    }

    async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        let mut page = page.clone();
        match self.1 {
            Some(Defect::DueHasNoLimit) => page.limit = u32::MAX,
            Some(Defect::DueIgnoresCursorKey) => page.after_key = "~".into(),
            Some(Defect::DueIsExclusive) => page.until_ms -= 1,
            _ => (),
        }
        let mut rows = shards::Store::<u64>::due(&self.0, &page).await?;
        match self.1 {
            Some(Defect::DueIsOrderedByKey) => rows.sort_by_key(|row| row.key.clone()),
            Some(Defect::DueLacksVersions) => rows.iter_mut().for_each(|row| row.version = 0),
            _ => (),
        }
        Ok(rows)
    }
}

#[tokio::test(start_paused = true)]
async fn each_planted_defect_is_found_in_its_step() {
    let check = async |defect| {
        check_store(&Defective(MemoryStore::default(), defect), |number| number).await
    };
    check(None).await.unwrap();
    let of_rows = [
        Defect::DeleteIgnoresVersion,
        Defect::Hangs,
        Defect::InsertReplaces,
        Defect::MissingRowHasVersion,
        Defect::UpdateIgnoresVersion,
        Defect::UpdateInserts,
        Defect::UpdateKeepsVersion,
    ];
    let of_pages = [
        Defect::DueHasNoLimit,
        Defect::DueIgnoresCursorKey,
        Defect::DueIsExclusive,
        Defect::DueIsOrderedByKey,
        Defect::DueLacksVersions,
        Defect::TimeHasSeconds,
        Defect::TimeIsNeverCleared,
    ];
    for (step, defects) in [
        ("changing one row", &of_rows[..]),
        ("concurrent writes", &[Defect::NotAtomic]),
        ("similar keys", &[Defect::KeysIgnoreCase]),
        ("listing overdue rows", &of_pages),
    ] {
        for defect in defects {
            let Err(error) = check(Some(*defect)).await else { panic!("{defect:?} is not found") };
            assert!(error.to_string().starts_with(step), "{defect:?}: {error}");
        }
    }
}
