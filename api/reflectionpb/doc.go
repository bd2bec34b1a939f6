// Package reflectionpb has the messages of gRPC's server reflection, with which tools such as grpcurl ask a member for
// its methods. Go programs can get the same information from package wire.
package reflectionpb
