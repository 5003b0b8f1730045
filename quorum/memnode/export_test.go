package memnode

// Stored counts the entries in memory, including expired ones.
func (n *Node) Stored() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.store.entries)
}

// Noted counts the keys that have a wait queue, including expired queues.
func (n *Node) Noted() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.store.waiters.lists)
}

// Counted counts the fencing counters in memory, including expired ones.
func (n *Node) Counted() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.store.counters.values)
}
