package main

import (
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// leaders returns the address of each partition's leader, topic by topic. It waits until all have one.
func leaders(connection net.Conn, topics []string, partitions int) []string {
	var found []string
	for _, topic := range topics {
		name := topic
		for own := make(map[int32]string); len(own) < partitions; time.Sleep(20 * time.Millisecond) {
			request := kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
			response := call(connection, &request).(*kmsg.MetadataResponse)
			for _, partition := range response.Topics[0].Partitions {
				for _, broker := range response.Brokers {
					if broker.NodeID == partition.Leader {
						own[partition.Partition] = fmt.Sprint(broker.Host, ":", broker.Port)
					}
				}
			}
			for index := 0; len(own) == partitions && index < partitions; index++ {
				found = append(found, own[int32(index)])
			}
		}
	}
	return found
}
