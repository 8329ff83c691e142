package node

// These are the methods that nodes call on each other. The numbers are part of the wire protocol.
// Each comment has the form "request -> response".
const (
	methodPropose         uint8 = 1 // term, encoded command -> encoded result; leader only
	methodTerm            uint8 = 2 // nothing -> term, epoch, cluster ID, node ID
	methodReadIndex       uint8 = 3 // nothing -> read index; leader only
	methodLeaseIndex      uint8 = 4 // like methodReadIndex, with a lease
	methodProbe           uint8 = 5 // Report -> read index, comparison, why commits stall; leader only
	methodHello           uint8 = 6 // candidate -> candidate
	methodPromise         uint8 = 7 // promise -> nothing
	methodJoin            uint8 = 8 // join -> joined; forwarded to the leader
	methodPing            uint8 = 9 // nothing or inquiry -> pong
	methodSites           uint8 = 10
	methodFetch           uint8 = 11  // journalsCanWaitFlag or nothing -> nothing, once a state transfer from the caller is complete
	methodLineage         uint8 = 12  // revision -> lineage at that revision
	methodDecided         uint8 = 13  // term, write ID -> applied index; leader only
	methodRenew           uint8 = 14  // session ID -> encoded session; leader only
	methodProposeTraced   uint8 = 15  // like methodPropose, preceded by a span context
	methodTraceEntry      uint8 = 16  // span context, entry index -> nothing; sent by the leader
	methodOnBehalf        uint8 = 17  // a client's credentials and another call; see router_forward.go
	methodForEdge         uint8 = 18  // an edge and another call; see edge_forward.go
	methodCompactProbe    uint8 = 19  // like methodProbe, from another site; see answerCompactProbe
	methodReplicas        uint8 = 30  // nothing -> []command.Replica; leader only
	methodLag             uint8 = 35  // nothing -> command.LagHistory
	methodTime            uint8 = 38  // nothing -> the time on the called node's clock; sent to the leader
	methodWaiters         uint8 = 36  // nothing -> command.Waiters of the called node
	methodAllWaiters      uint8 = 37  // nothing -> command.Waiters of all members; sent to the leader
	methodHealth          uint8 = 20  // nothing -> command.Health; leader only
	methodTransfer        uint8 = 21  // ID or name of a voter -> nothing; leader only
	methodRemove          uint8 = 22  // removal -> nothing; leader only
	methodAssessLeader    uint8 = 40  // leaderView -> leaderView; between voters
	methodReserveTerm     uint8 = 41  // leaderView -> 1 if reserved for the caller, else 0; between voters
	methodPromotionStatus uint8 = 50  // nothing -> command.Standing
	methodPromote         uint8 = 51  // command.Promotion -> nothing; asks the called node to be the seed
	methodTail            uint8 = 52  // committedTail -> tailPage
	methodOrigins         uint8 = 53  // nothing -> origins
	methodClaim           uint8 = 55  // claim -> nothing; between possible seeds of a new home site
	methodBuild           uint8 = 54  // buildRequest -> 1 once the restored state is built, else 0
	methodRestart         uint8 = 60  // nothing -> nothing; sent by the leader when replication is stalled
	methodOfferLineage    uint8 = 61  // nothing or lineage -> nothing or the revision to compare; sent by the leader
	methodClaimTask       uint8 = 70  // taskClaim -> whether the lease is granted; leader only
	methodTasks           uint8 = 71  // nothing -> []command.Duty; leader only
	methodAckJournal      uint8 = 72  // namedAck -> revision that writers wait for; leader only
	methodAwaitJournals   uint8 = 73  // journalWait -> journal names; leader only
	methodJournals        uint8 = 74  // nothing -> []command.Journal; leader only
	methodRequired        uint8 = 75  // revision -> []command.JournalRequirement; sent to the leader
	methodWitness         uint8 = 76  // command.Witness -> nothing; forwarded to the leader
	methodJobs            uint8 = 90  // the request and response of Config.Jobs
	methodAdmission       uint8 = 100 // admissionChange -> command.LockoutResult; leader only
	methodReadmission     uint8 = 101 // readmissionChange -> command.Readmission; leader only
	methodRegisterEdge    uint8 = 110 // command.EdgeRecord -> nothing; leader only
	methodRemoveEdge      uint8 = 111 // edgeRemoval -> nothing; leader only
	methodEdgeReports     uint8 = 112 // site or pattern -> edgeReports of the called node
	methodAllEdgeReports  uint8 = 113 // site or pattern -> edgeReports of all members; sent to the leader
	methodInspectEdge     uint8 = 114 // memberInquiry -> command.EdgeInspection
	methodDeflatedReports uint8 = 115 // like methodEdgeReports, with the response as a DEFLATE stream
	methodLogin           uint8 = 120 // command.Login -> the response of Config.Login; leader only
	methodCheckTokens     uint8 = 121 // the request and response of Config.CheckTokens; leader only
	methodUsage           uint8 = 130 // nothing -> command.Usage of the called node
	methodAllUsage        uint8 = 131 // nothing -> command.Usage of the cluster; leader only
	methodRestoring       uint8 = 132 // nothing -> whether the called node is running a restore
)
