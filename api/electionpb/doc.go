// Package electionpb has the messages of the service Election, with which a member takes part in an election for a
// client. lease is the ID of the client's lease, and the leadership ends with it:
//
//	res := &electionpb.CampaignResponse{}
//	err := conn.Invoke(ctx, "/v3electionpb.Election/Campaign", &electionpb.CampaignRequest{Name: []byte("e"), Lease: lease}, res)
//
// Go programs should prefer concurrency.Election, which has more features and interoperates with this service.
package electionpb
