module callboard/bench/amqp

go 1.27.0
