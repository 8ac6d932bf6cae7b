//! The tasks of the scheduler that wait, run, or are due later. A task is in each set at most once, which bounds them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tokio::time::Instant;

use super::Task;

/// Tasks that run at a time.
pub(super) const RUNNING_MAX: usize = 256;

#[derive(Default)]
pub(super) struct TaskQueue {
    /// The wanted tasks that do not run, in the order of their arrival.
    waiting: VecDeque<Task>,
    wanted: BTreeSet<Task>,
    running: BTreeSet<Task>,
    deadlines: BTreeMap<Task, Instant>,
    by_deadline: BTreeSet<(Instant, Task)>,
}

impl TaskQueue {
    /// Makes sure that the task starts after this call, also if it runs now.
    pub(super) fn enqueue(&mut self, task: Task) {
        if self.wanted.insert(task.clone()) && !self.running.contains(&task) {
            self.waiting.push_back(task);
        }
    }

    /// The tasks that can start now.
    pub(super) fn start(&mut self) -> impl Iterator<Item = Task> + use<> {
        let count = self.waiting.len().min(RUNNING_MAX - self.running.len());
        let started: Vec<Task> = self.waiting.drain(..count).collect();
        for task in &started {
            self.wanted.remove(task);
            self.running.insert(task.clone());
        }
        started.into_iter()
    }

    pub(super) fn finish(&mut self, task: &Task) {
        if self.running.remove(task) && self.wanted.contains(task) {
            self.waiting.push_back(task.clone());
        }
    }

    pub(super) fn is_running(&self, task: &Task) -> bool {
        self.running.contains(task)
    }

    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    /// Replaces the deadline of a task.
    pub(super) fn schedule(&mut self, task: Task, at: Option<Instant>) {
        if let Some(before) = self.deadlines.remove(&task) {
            self.by_deadline.remove(&(before, task.clone()));
        }
        if let Some(at) = at {
            self.deadlines.insert(task.clone(), at);
            self.by_deadline.insert((at, task));
        }
    }

    /// Gives a task a deadline, unless it has one.
    pub(super) fn schedule_once(&mut self, task: Task, at: Instant) {
        if !self.deadlines.contains_key(&task) {
            self.schedule(task, Some(at));
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.by_deadline.first().map(|(at, _)| *at)
    }

    pub(super) fn enqueue_due(&mut self, now: Instant) {
        while let Some((_, task)) = self.by_deadline.first().filter(|(at, _)| *at <= now).cloned() {
            self.schedule(task.clone(), None);
            self.enqueue(task);
        }
    }
}
