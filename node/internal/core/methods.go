package core

// These are the methods that nodes call on each other. The numbers are part of the wire protocol.
// Each comment has the form "request -> response".
const (
	MethodPropose         uint8 = 1   // term, encoded command -> encoded result; leader only
	MethodTerm            uint8 = 2   // nothing -> term, epoch, cluster ID, node ID
	MethodReadIndex       uint8 = 3   // nothing -> read index; leader only
	MethodLeaseIndex      uint8 = 4   // like MethodReadIndex, with a lease
	MethodProbe           uint8 = 5   // Report -> read index, comparison, why commits stall; leader only
	MethodHello           uint8 = 6   // Candidate -> Candidate
	MethodPromise         uint8 = 7   // Promise -> nothing
	MethodJoin            uint8 = 8   // join -> joined; forwarded to the leader
	MethodPing            uint8 = 9   // nothing or Inquiry -> Pong
	MethodSites           uint8 = 10  // nothing -> SitesAnswer; leader only
	MethodFetch           uint8 = 11  // JournalsCanWaitFlag or nothing -> nothing, once a state transfer from the caller is complete
	MethodLineage         uint8 = 12  // revision -> lineage at that revision
	MethodDecided         uint8 = 13  // term, write ID -> applied index; leader only
	MethodRenew           uint8 = 14  // session ID -> encoded session; leader only
	MethodProposeTraced   uint8 = 15  // like MethodPropose, preceded by a span context
	MethodTraceEntry      uint8 = 16  // span context, entry index -> nothing; sent by the leader
	MethodOnBehalf        uint8 = 17  // a client's credentials and another call; see router_forward.go
	MethodForEdge         uint8 = 18  // an edge and another call; see router_edge.go
	MethodCompactProbe    uint8 = 19  // like MethodProbe, from another site; see AnswerCompactProbe
	MethodReplicas        uint8 = 30  // nothing -> []command.Replica; leader only
	MethodLag             uint8 = 35  // nothing -> command.LagHistory
	MethodTime            uint8 = 38  // nothing -> the time on the called node's clock; sent to the leader
	MethodWaiters         uint8 = 36  // nothing -> command.Waiters of the called node
	MethodAllWaiters      uint8 = 37  // nothing -> command.Waiters of all members; sent to the leader
	MethodHealth          uint8 = 20  // nothing -> command.Health; leader only
	MethodHandover        uint8 = 21  // ID or name of a voter -> nothing; leader only
	MethodRemove          uint8 = 22  // removal -> nothing; leader only
	MethodAssessLeader    uint8 = 40  // LeaderView -> LeaderView; between voters
	MethodReserveTerm     uint8 = 41  // LeaderView -> 1 if reserved for the caller, else 0; between voters
	MethodPromotionStatus uint8 = 50  // nothing -> command.Standing
	MethodPromote         uint8 = 51  // command.Promotion -> nothing; asks the called node to be the seed
	MethodTail            uint8 = 52  // CommittedTail -> TailPage
	MethodOrigins         uint8 = 53  // nothing -> Origins
	MethodClaim           uint8 = 55  // Claim -> nothing; between possible seeds of a new home site
	MethodBuild           uint8 = 54  // buildRequest -> 1 once the restored state is built, else 0
	MethodRestart         uint8 = 60  // nothing -> nothing; sent by the leader when replication is stalled
	MethodOfferLineage    uint8 = 61  // nothing or lineage -> nothing or the revision to compare; sent by the leader
	MethodClaimTask       uint8 = 70  // TaskClaim -> whether the lease is granted; leader only
	MethodTasks           uint8 = 71  // nothing -> []command.TaskLease; leader only
	MethodAckJournal      uint8 = 72  // NamedAck -> revision that writers wait for; leader only
	MethodAwaitJournals   uint8 = 73  // journalWait -> journal names; leader only
	MethodJournals        uint8 = 74  // nothing -> []command.Journal; leader only
	MethodRequired        uint8 = 75  // revision -> []command.JournalRequirement; sent to the leader
	MethodWitness         uint8 = 76  // command.Witness -> nothing; forwarded to the leader
	MethodJobs            uint8 = 90  // the request and response of Config.Jobs
	MethodAdmission       uint8 = 100 // AdmissionChange -> command.LockoutResult; leader only
	MethodReadmission     uint8 = 101 // readmissionChange -> command.Readmission; leader only
	MethodRegisterEdge    uint8 = 110 // command.EdgeRecord -> nothing; leader only
	MethodRemoveEdge      uint8 = 111 // edgeRemoval -> nothing; leader only
	MethodEdgeReports     uint8 = 112 // site or pattern -> edgeReports of the called node
	MethodAllEdgeReports  uint8 = 113 // site or pattern -> edgeReports of all members; sent to the leader
	MethodInspectEdge     uint8 = 114 // memberInquiry -> command.EdgeInspection
	MethodDeflatedReports uint8 = 115 // like MethodEdgeReports, with the response as a DEFLATE stream
	MethodSendReports     uint8 = 116 // sitereport.Message -> sitereport.Response; leader only
	MethodListReports     uint8 = 117 // prefix -> []command.SiteReport; leader only
	MethodLogin           uint8 = 120 // command.Login -> the response of Config.Login; leader only
	MethodCheckTokens     uint8 = 121 // the request and response of Config.CheckTokens; leader only
	MethodUsage           uint8 = 130 // nothing -> command.Usage of the called node
	MethodAllUsage        uint8 = 131 // nothing -> command.Usage of the cluster; leader only
	MethodRestoring       uint8 = 132 // nothing -> whether the called node is running a restore
	MethodReadRollouts    uint8 = 140 // rollout.Request -> []command.Rollout; leader only
	MethodChangeRollout   uint8 = 141 // like MethodReadRollouts, for a request that must not be repeated
)
