package agent

// addFeatures adds the features to a member, after its core is built and before it starts.
func (r *nodeRun) addFeatures() {
	// Teams.

	// Security.

	// Edges.

	// Schemas.

	// Backup.

	// Copying.

	// Rollouts.

	// Recovery.
}

// addFeatures adds the features to an edge. It also needs the routes that it does not serve, to say so.
func (r *edgeRun) addFeatures() {
	// Teams.

	// Security.

	// Edges.

	// Schemas.

	// Backup.

	// Copying.

	// Rollouts.

	// Recovery.
}
