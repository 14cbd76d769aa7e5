//! The publishers of a topic: their credit, and their parked messages.

use std::collections::{HashMap, VecDeque};

use super::{ConnId, Output, TopicContext};
use crate::{
    stats::{Traffic, UndeliveredRange, UndeliveredState},
    wire::{Block, MAX_RECEIPT_WINDOWS, RefusedWhy},
};

/// The conns that have published, and their parked blocks in the order of the topic.
#[derive(Debug)]
pub(super) struct Publishers {
    /// Bytes of blocks that a conn may publish before the topic accepts them.
    window: u64,
    credits: HashMap<ConnId, Credit>,
    parked: VecDeque<Parked>,
    parked_size: Traffic,
    /// How many of the parked blocks are [extra](Parked::is_extra).
    extra_blocks: usize,
}

/// The credit of a conn. Refused blocks count as accepted, since the client has counted them too.
#[derive(Clone, Copy, Debug)]
struct Credit {
    accepted: u64,
    granted: u64,
    /// Bytes of its parked blocks.
    parked: u64,
}

/// A parked block, or the rest of one.
#[derive(Debug)]
struct Parked {
    from: ConnId,
    receipt: Option<u64>,
    /// The number of the block's first message, once it has one.
    first: Option<u64>,
    count: u32,
    rest: Block,
    /// Whether it was parked beyond the first window of its conn. It is refused if memory becomes short.
    is_extra: bool,
}

/// Parked messages of one publisher that were accepted.
#[derive(Debug)]
pub(super) struct Admitted {
    pub(super) block: Block,
    pub(super) from: ConnId,
    /// The number of the receipt that is due now, and the first number and the count of the whole
    /// block.
    pub(super) receipt: Option<(u64, u64, u32)>,
}

impl Publishers {
    pub(super) fn new(window: usize) -> Self {
        Self {
            window: window as u64,
            credits: HashMap::new(),
            parked: VecDeque::new(),
            parked_size: Traffic::default(),
            extra_blocks: 0,
        }
    }

    pub(super) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    pub(super) fn has_extra_blocks(&self) -> bool {
        self.extra_blocks > 0
    }

    pub(super) fn parked_size(&self) -> Traffic {
        self.parked_size
    }

    fn credit(&mut self, conn: ConnId) -> &mut Credit {
        let fresh = Credit { accepted: 0, granted: self.window, parked: 0 };
        self.credits.entry(conn).or_insert(fresh)
    }

    /// Returns the bytes of blocks that a conn has published, without parked ones.
    pub(super) fn accepted(&self, conn: ConnId) -> u64 {
        self.credits.get(&conn).map_or(0, |credit| credit.accepted)
    }

    pub(super) fn accepted_bytes(&self) -> impl Iterator<Item = (ConnId, u64)> {
        self.credits.iter().map(|(conn, credit)| (*conn, credit.accepted))
    }

    pub(super) fn has_parked_from(&self, conn: ConnId) -> bool {
        self.credits.get(&conn).is_some_and(|credit| credit.parked != 0)
    }

    /// Counts bytes of blocks as accepted. Grants more credit when half of the window is used.
    pub(super) fn on_accepted(
        &mut self,
        context: &TopicContext,
        conn: ConnId,
        bytes: usize,
        out: &mut Vec<Output>,
    ) {
        if conn == ConnId::BROKER {
            return;
        }
        let window = self.window;
        let credit = self.credit(conn);
        credit.accepted += bytes as u64;
        if credit.granted.saturating_sub(credit.accepted) <= window / 2 {
            credit.granted = credit.accepted + window;
            out.push(Output::Send(conn, context.credit(credit.granted)));
        }
    }

    /// Sends a conn with parked messages its exact credit, twice. The repeat says that the rest still waits,
    /// and changes nothing for a client that does not know this.
    pub(super) fn report_parked(
        &mut self,
        context: &TopicContext,
        conn: ConnId,
        out: &mut Vec<Output>,
    ) {
        if let Some(credit) = self.credits.get_mut(&conn).filter(|credit| credit.parked != 0) {
            credit.granted = credit.accepted + self.window;
            let frame = Output::Send(conn, context.credit(credit.granted));
            out.extend([frame.clone(), frame]);
        }
    }

    /// Checks whether a conn may park a block. It may while any of its window is left, even if the
    /// block is longer. Blocks with receipts have several windows, unless memory is short.
    pub(super) fn may_park(
        &mut self,
        context: &TopicContext,
        conn: ConnId,
        receipt: Option<u64>,
    ) -> Result<(), RefusedWhy> {
        let parked = self.credit(conn).parked;
        if parked < self.window {
            Ok(())
        } else if receipt.is_none() || parked >= self.window * MAX_RECEIPT_WINDOWS {
            Err(RefusedWhy::Overrun)
        } else if context.memory.is_short_after(context.memory.limit() / MEMORY_MARGIN_DIVISOR) {
            // The rest is for the topics that are not full.
            Err(RefusedWhy::Memory)
        } else {
            Ok(())
        }
    }

    /// Parks a block behind the others.
    pub(super) fn park(&mut self, from: ConnId, receipt: Option<u64>, rest: Block) {
        self.parked_size.add(rest.count(), rest.payload());
        let is_extra = self.credit(from).parked >= self.window;
        self.extra_blocks += usize::from(is_extra);
        self.credit(from).parked += rest.cost() as u64;
        let count = rest.count();
        self.parked.push_back(Parked { from, receipt, first: None, count, rest, is_extra });
    }

    /// Returns the first parked block.
    pub(super) fn first(&self) -> Option<&Block> {
        self.parked.front().map(|parked| &parked.rest)
    }

    /// Accepts the first `count` messages of the first parked block. They are numbered from `next`
    /// on.
    pub(super) fn admit(&mut self, count: u32, next: u64) -> Option<Admitted> {
        let parked = self.parked.front_mut()?;
        let block = parked.rest.split_front(count);
        let first = *parked.first.get_or_insert(next);
        // Refusing the rest would leave the accepted messages without a receipt.
        self.extra_blocks -= usize::from(std::mem::take(&mut parked.is_extra));
        let from = parked.from;
        let is_whole = parked.rest.count() == 0;
        let receipt = parked.receipt.filter(|_| is_whole);
        let receipt = receipt.map(|receipt| (receipt, first, parked.count));
        if is_whole {
            self.parked.pop_front();
        }
        self.uncount_parked(from, &block);
        Some(Admitted { block, from, receipt })
    }

    fn uncount_parked(&mut self, from: ConnId, block: &Block) {
        self.parked_size.sub(block.count(), block.payload());
        self.credit(from).parked -= block.cost() as u64;
    }

    /// Refuses the rest of each parked block for which `is_refused` returns true.
    pub(super) fn refuse(
        &mut self,
        context: &mut TopicContext,
        why: RefusedWhy,
        is_refused: impl Fn(&Block) -> bool,
        out: &mut Vec<Output>,
    ) {
        let all = std::mem::take(&mut self.parked);
        let (refused, stays): (Vec<_>, _) =
            all.into_iter().partition(|parked| is_refused(&parked.rest));
        self.parked = stays.into();
        refused.into_iter().for_each(|parked| self.refuse_one(context, why, parked, out));
    }

    /// Refuses the rest of the first parked block.
    pub(super) fn refuse_first(
        &mut self,
        context: &mut TopicContext,
        why: RefusedWhy,
        out: &mut Vec<Output>,
    ) {
        if let Some(parked) = self.parked.pop_front() {
            self.refuse_one(context, why, parked, out);
        }
    }

    /// Refuses the latest [extra](Parked::is_extra) block.
    pub(super) fn refuse_last_extra(&mut self, context: &mut TopicContext, out: &mut Vec<Output>) {
        let index = self.parked.iter().rposition(|parked| parked.is_extra);
        let parked = index.and_then(|index| self.parked.remove(index));
        let parked = parked.expect("invariant: extra blocks are counted");
        self.refuse_one(context, RefusedWhy::Memory, parked, out);
    }

    fn refuse_one(
        &mut self,
        context: &mut TopicContext,
        why: RefusedWhy,
        Parked { from, receipt, rest, is_extra, .. }: Parked,
        out: &mut Vec<Output>,
    ) {
        self.extra_blocks -= usize::from(is_extra);
        self.uncount_parked(from, &rest);
        self.on_accepted(context, from, rest.cost(), out);
        context.count_refused(why, rest.count());
        out.push(Output::Send(from, context.refused(why, receipt, rest.count())));
    }

    /// Removes a closed conn and its parked messages.
    pub(super) fn remove_conn(&mut self, context: &mut TopicContext, conn: ConnId) {
        let credit = self.credits.remove(&conn);
        if credit.is_none_or(|credit| credit.parked == 0) {
            return;
        }
        let all = std::mem::take(&mut self.parked);
        let (gone, stay): (Vec<_>, _) = all.into_iter().partition(|parked| parked.from == conn);
        self.parked = stay.into();
        for Parked { rest, is_extra, .. } in gone {
            self.extra_blocks -= usize::from(is_extra);
            self.parked_size.sub(rest.count(), rest.payload());
            context.stats.dropped.abandoned += u64::from(rest.count());
        }
    }

    pub(super) fn undelivered(&self, context: &TopicContext, into: &mut Vec<UndeliveredRange>) {
        for parked in &self.parked {
            let messages = parked.rest.count().into();
            context.report(Some(parked.from), (0, 0), messages, UndeliveredState::Parked, into);
        }
    }
}

/// Further windows end this part of the memory before it is short, so that a new block displaces no older one.
const MEMORY_MARGIN_DIVISOR: usize = 32;
