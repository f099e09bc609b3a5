package doctor

// listWitnesses names the witnesses of the cluster. A witness never delivers, and may have neither credentials for the
// destinations nor a route to them.
func (d *doctor) listWitnesses() {
	for _, m := range d.in.Status.Cluster.Nodes {
		isChecked := m.UUID == d.in.Status.Node.UUID && d.config.Node.Witness
		if m.Witness && !isChecked {
			d.addFinding(Fine, m.ID+" is a witness: it votes, but keeps no backlog", "")
		}
	}
	if d.config.Node.Witness {
		d.addFinding(Fine, "this node is a witness, and never delivers; to test the destinations, run doctor on a full node", "")
	}
}
