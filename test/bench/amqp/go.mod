module callboard/bench/amqp

go 1.22
